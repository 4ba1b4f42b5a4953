package nbdexport

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strconv"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// maxRead is the size of the kernel's largest read request, in bytes.
const maxRead = 1 << 20

// mount creates a read-only FUSE file system with a file for each disk, and returns its root. The mount is detached, so
// it is reachable only through root, and nothing remains of it however this process ends. A failed read blocks until
// failing is closed. wait returns once all users have released the file system and no disk is being read.
func mount(disks []Disk, failing <-chan struct{}) (root *os.File, wait func(), err error) {
	device, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("open /dev/fuse: %w", err)
	}
	if root, err = detachedMount(device); err != nil {
		unix.Close(device)
		return nil, nil, fmt.Errorf("create a FUSE file system: %w", err)
	}
	top := &fs.Inode{}
	options := &fs.Options{MountOptions: fuse.MountOptions{MaxWrite: maxRead, DisableXAttrs: true, DisableSplice: true}, OnAdd: func(ctx context.Context) {
		for _, d := range disks {
			top.AddChild(d.Name, top.NewPersistentInode(ctx, &file{disk: d, failing: failing}, fs.StableAttr{Mode: unix.S_IFREG}), false)
		}
	}}
	// The library serves the device, and closes it when the last user releases the file system.
	server, err := fs.Mount(fmt.Sprint("/dev/fd/", device), top, options)
	if err != nil {
		root.Close()
		return nil, nil, fmt.Errorf("serve a FUSE file system: %w", err)
	}
	return root, server.Wait, nil
}

func detachedMount(device int) (*os.File, error) {
	config, err := unix.Fsopen("fuse", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return nil, err
	}
	defer unix.Close(config)
	for key, value := range map[string]int{"fd": device, "rootmode": 40000, "user_id": os.Geteuid(), "group_id": os.Getegid(), "max_read": maxRead} { // the mode is read as octal
		err = cmp.Or(err, unix.FsconfigSetString(config, key, strconv.Itoa(value)))
	}
	if err = cmp.Or(err, unix.FsconfigCreate(config)); err != nil {
		return nil, err
	}
	root, err := unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_RDONLY|unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV|unix.MOUNT_ATTR_NOEXEC)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(root), "disks of an export"), nil
}

// file is a disk in that file system.
type file struct {
	fs.Inode
	disk    Disk
	failing <-chan struct{}
}

func (f *file) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode, out.Size = 0o400, uint64(f.disk.Size)
	return 0
}

// Open bypasses the page cache: the disk is read only once, and the host's memory is needed for guests.
func (f *file) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO, 0
}

func (f *file) Read(_ context.Context, _ fs.FileHandle, to []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	to = to[:max(0, min(int64(len(to)), f.disk.Size-off))]
	if len(to) > 0 {
		if _, err := f.disk.ReadAt(to, off); err != nil {
			<-f.failing
			return nil, unix.EIO
		}
	}
	return fuse.ReadResultData(to), 0
}

// Lseek lets qemu-nbd report holes, which clients then skip.
func (f *file) Lseek(_ context.Context, _ fs.FileHandle, off uint64, whence uint32) (uint64, syscall.Errno) {
	switch from, to, err := f.disk.tracking().Extent(int64(off)); {
	case err != nil:
		<-f.failing
		return 0, unix.EIO
	case off >= uint64(f.disk.Size), whence == unix.SEEK_DATA && from == to:
		return 0, unix.ENXIO
	case whence == unix.SEEK_DATA:
		return uint64(from), 0
	case uint64(from) > off:
		return off, 0
	default:
		return uint64(to), 0 // data may follow immediately: qemu-nbd asks again
	}
}
