package sandbox

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"sync"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// filesDir is where programs find the files that Show exposes.
const filesDir = "/files"

// files is the FUSE file system that holds the exposed drafts.
type files struct {
	fs.Inode
	server *fuse.Server

	mu     sync.Mutex
	shown  int
	failed error // the first I/O error
}

// mountFUSE runs on the sandbox's thread.
func mountFUSE() (int, error) {
	if err := os.Mkdir(root+filesDir, 0o755); err != nil {
		return 0, err
	}
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, fmt.Errorf("open /dev/fuse (modprobe fuse): %w", err)
	}
	options := fmt.Sprintf("fd=%d,rootmode=40000,user_id=%d,group_id=%[2]d", fd, user)
	if err := unix.Mount("pollux", root+filesDir, "fuse", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, options); err != nil {
		unix.Close(fd)
		return 0, fmt.Errorf("mount its files: %w", err)
	}
	return fd, nil
}

func (f *files) serve(fd int) (err error) {
	unix.CloseOnExec(fd)
	// With this name, the library uses a descriptor that is already mounted.
	f.server, err = fs.Mount(fmt.Sprint("/dev/fd/", fd), f, &fs.Options{UID: user, GID: user, MountOptions: fuse.MountOptions{DisableXAttrs: true, DisableSplice: true}})
	return err
}

func (f *files) unmount() error {
	if f.server == nil {
		return nil
	}
	if err := unix.Unmount(root+filesDir, unix.MNT_DETACH); err != nil {
		return err
	}
	f.server.Wait()
	return nil
}

// Show lets programs read and write a draft until hide is called, and returns its path in the sandbox.
func (b *Box) Show(d *Draft) (path string, hide func()) {
	f := b.files
	f.mu.Lock()
	f.shown++
	name := strconv.Itoa(f.shown)
	f.mu.Unlock()
	node := f.NewPersistentInode(context.Background(), &file{draft: d, of: f}, fs.StableAttr{Mode: unix.S_IFREG})
	f.AddChild(name, node, false)
	return filesDir + "/" + name, func() {
		f.RmChild(name)
		node.ForgetPersistent()
	}
}

func (f *files) fault() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.failed
}

// errno records the first error, and returns the errno for the program.
func (f *files) errno(err error) syscall.Errno {
	if err == nil || errors.Is(err, io.EOF) {
		return 0
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failed == nil {
		f.failed = err
	}
	return unix.EIO
}

// file is a draft in that file system.
type file struct {
	fs.Inode
	draft *Draft
	of    *files
}

var _ interface {
	fs.NodeOpener
	fs.NodeGetattrer
	fs.NodeSetattrer
	fs.NodeReader
	fs.NodeWriter
	fs.NodeFsyncer
} = (*file)(nil)

func (*file) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) { return nil, 0, 0 }

func (*file) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno { return 0 }

func (f *file) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode, out.Nlink, out.Size = 0o600, 1, uint64(f.draft.Size())
	return 0
}

func (f *file) Setattr(ctx context.Context, h fs.FileHandle, in *fuse.SetAttrIn, out *fuse.AttrOut) syscall.Errno {
	if size, ok := in.GetSize(); ok {
		if err := f.draft.Truncate(int64(size)); err != nil {
			return f.of.errno(err)
		}
	}
	return f.Getattr(ctx, h, out)
}

func (f *file) Read(_ context.Context, _ fs.FileHandle, p []byte, at int64) (fuse.ReadResult, syscall.Errno) {
	n, err := f.draft.ReadAt(p, at)
	if errno := f.of.errno(err); errno != 0 {
		return nil, errno // with a result, the library would report success
	}
	return fuse.ReadResultData(p[:n]), 0
}

func (f *file) Write(_ context.Context, _ fs.FileHandle, p []byte, at int64) (uint32, syscall.Errno) {
	n, err := f.draft.WriteAt(p, at)
	return uint32(n), f.of.errno(err)
}
