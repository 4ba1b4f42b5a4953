// Package sandbox runs programs that parse untrusted input, such as a guest's file system.
//
// A program runs under a user ID that no account has, without capabilities or a network, and sees no other process. Of
// the host's files it sees only the installed programs and libraries, read-only. It gets its data from Show, through a
// FUSE file system that this process serves: the kernel parses none of the data, and the program's writes stay in
// memory. Reexec runs the pollux binary itself in a sandbox, with selected files of the host.
package sandbox

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	// user is the sandbox's user ID, just below the range of guest processes.
	user = 1_899_999_999
	// root is where the sandbox's root directory is mounted, in its private mount namespace.
	root = "/tmp"
	// Limits for one run of a program.
	maxMemory    = 2 << 30
	maxProcesses = 4096 // includes threads, and is shared by all sandboxes on a host
	maxTime      = 10 * time.Minute
	maxStderr    = 4 << 10
)

// Box is a sandbox. Its namespaces belong to one thread, which starts the programs. They die with that thread, however
// this process ends.
type Box struct {
	work  chan func()
	files *files
	// nested is true in a process that Reexec has started. Its programs share its sandbox.
	nested bool
	proc   bool // see AddProc
}

// Open creates a sandbox. It requires root or Job.Nested.
func Open() (*Box, error) {
	return newBox(func(b *Box) (err error) {
		fd := nestedFD
		if b.nested = Inside(); !b.nested {
			if err := unshare(); err != nil {
				return err
			}
			if err := buildRoot(); err != nil {
				return err
			}
			if fd, err = mountFUSE(); err != nil {
				return err
			}
		}
		return b.files.serve(fd)
	})
}

// newBox calls build on the sandbox's thread.
func newBox(build func(*Box) error) (*Box, error) {
	b := &Box{work: make(chan func()), files: &files{}}
	go b.serve()
	if err := b.do(func() error { return build(b) }); err != nil {
		b.Close()
		if errors.Is(err, os.ErrPermission) {
			err = fmt.Errorf("%w: this requires root, outside of a container", err)
		}
		return nil, fmt.Errorf("create a sandbox: %w", err)
	}
	return b, nil
}

// serve runs the sandbox's work on a thread that it never unlocks, so that the thread exits with the goroutine.
func (b *Box) serve() {
	runtime.LockOSThread()
	if unix.Gettid() == unix.Getpid() { // the main thread cannot exit, and represents the process in /proc
		defer runtime.UnlockOSThread()
		taken := make(chan struct{})
		go func() {
			runtime.LockOSThread()
			close(taken)
			b.serve()
		}()
		<-taken
		return
	}
	for f := range b.work {
		f()
	}
}

func (b *Box) do(f func() error) error {
	done := make(chan error)
	b.work <- func() { done <- f() }
	return <-done
}

// Close destroys the sandbox.
func (b *Box) Close() {
	if !b.nested {
		_ = b.do(b.files.unmount) // any remaining mounts disappear with the thread
	}
	close(b.work)
}

// unshare gives the calling thread its own mount, network and IPC namespaces.
func unshare() error {
	if err := unix.Unshare(unix.CLONE_NEWNS | unix.CLONE_NEWNET | unix.CLONE_NEWIPC); err != nil {
		return fmt.Errorf("leave the host's namespaces: %w", err)
	}
	unix.Umask(0o022) // affects only this thread after the unshare
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	return nil
}

func buildRoot() error {
	if err := unix.Mount("pollux", root, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "size=1m,mode=0755"); err != nil {
		return fmt.Errorf("mount an empty root: %w", err)
	}
	for _, dir := range []string{"/usr", "/bin", "/sbin", "/lib", "/lib64"} {
		if err := bindReadOnly(dir); err != nil {
			return fmt.Errorf("bind-mount %s: %w", dir, err)
		}
	}
	// File system tools check /etc/mtab to see whether their device is mounted.
	if err := errors.Join(os.Mkdir(root+"/etc", 0o755), os.WriteFile(root+"/etc/mtab", nil, 0o644)); err != nil {
		return err
	}
	return unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
}

func bindReadOnly(dir string) error {
	if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return bind(dir, dir, unix.MS_RDONLY|unix.MS_NODEV)
}

// bind mounts a file or directory at a path of the sandbox.
func bind(source, path string, flags uintptr) error {
	info, err := os.Stat(source)
	if err != nil {
		return err
	}
	if path = root + path; info.IsDir() {
		err = os.MkdirAll(path, 0o755)
	} else {
		err = errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, nil, 0o644))
	}
	if err != nil {
		return err
	}
	if err := unix.Mount(source, path, "", unix.MS_BIND, ""); err != nil {
		return err
	}
	return unix.Mount("", path, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_NOSUID|flags, "")
}

// searchPath ends with the directory in which RHEL has virt-v2v-in-place.
const searchPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/usr/libexec"

// Find returns the path of a program in the directories that a sandbox sees.
func Find(binary string) (string, error) {
	for _, dir := range filepath.SplitList(searchPath) {
		if path, err := exec.LookPath(filepath.Join(dir, binary)); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("%s is not installed", binary)
}

// Failure is the error for a program that exited unsuccessfully.
type Failure struct {
	Binary string
	Code   int    // -1 if it was killed by a signal
	Stderr string // the beginning of its standard error
}

func (f *Failure) Error() string {
	const limit = 300
	message := strings.Join(strings.Fields(f.Stderr), " ")
	return fmt.Sprintf("%s failed (exit code %d): %s", f.Binary, f.Code, textfmt.Text(message[:min(len(message), limit)]))
}

// ErrTooLarge means that a program's output exceeded its limit.
var ErrTooLarge = errors.New("it is too large")

// Run runs a program and returns its output, which may have up to limit bytes.
func (b *Box) Run(ctx context.Context, limit int, binary string, args ...string) ([]byte, error) {
	path, err := Find(binary)
	limiter, errLimiter := Find("prlimit")
	if err := errors.Join(err, errLimiter); err != nil {
		return nil, err
	}
	limited, end := context.WithTimeoutCause(ctx, maxTime, fmt.Errorf("%s timed out after %v", binary, maxTime))
	defer end()
	limited, stop := context.WithCancelCause(limited)
	defer stop(nil)
	cmd := exec.CommandContext(limited, limiter, append([]string{fmt.Sprint("--as=", maxMemory), fmt.Sprint("--nproc=", maxProcesses), "--core=0", "--", path}, args...)...)
	out := &bounded{limit: limit, full: func() { stop(fmt.Errorf("%w: more than %d bytes", ErrTooLarge, limit)) }}
	stderr := &bounded{limit: maxStderr, full: func() {}}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(""), out, stderr
	if err := b.start(cmd); err != nil {
		return nil, fmt.Errorf("start %s in a sandbox: %w", binary, err)
	}
	return b.wait(limited, cmd, binary, out, stderr)
}

func (b *Box) wait(limited context.Context, cmd *exec.Cmd, binary string, out, stderr *bounded) ([]byte, error) {
	err := cmd.Wait()
	var exit *exec.ExitError
	switch {
	case limited.Err() != nil:
		return nil, context.Cause(limited)
	case b.files.fault() != nil: // not every program notices an I/O error
		return nil, fmt.Errorf("%s: %w", binary, b.files.fault())
	case errors.As(err, &exit):
		return nil, &Failure{binary, exit.ExitCode(), stderr.kept.String()}
	}
	return out.kept.Bytes(), err
}

// start starts the program in its own session. With pipes as its standard streams, it cannot acquire a terminal.
func (b *Box) start(cmd *exec.Cmd) error {
	attr := &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	if b.nested {
		cmd.Cancel = func() error { return unix.Kill(-cmd.Process.Pid, unix.SIGKILL) }
	} else {
		attr.Chroot, attr.Credential, attr.Cloneflags = root, &syscall.Credential{Uid: user, Gid: user}, unix.CLONE_NEWPID
	}
	cmd.Dir, cmd.Env, cmd.SysProcAttr = "/", append(cmd.Env, "LC_ALL=C.UTF-8"), attr
	if b.proc {
		mountProcFirst(cmd)
	}
	return b.do(cmd.Start)
}

// bounded keeps the first bytes that are written to it.
type bounded struct {
	kept  bytes.Buffer
	limit int
	full  func()
}

func (b *bounded) Write(p []byte) (int, error) {
	n := min(len(p), b.limit-b.kept.Len())
	if b.kept.Write(p[:n]); n < len(p) {
		b.full()
	}
	return len(p), nil
}
