package sandbox

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

const (
	// OutputDir is Job.Output inside the sandbox.
	OutputDir = "/.pollux-output"
	// JobMemory limits the heap of each process of a job. A limit on address space would count what Go and glibc merely
	// reserve.
	JobMemory = 4 << 30

	selfPath = "/self/pollux"
	// nestedFD is the FUSE connection of Job.Nested.
	nestedFD = 3
)

// Job is a run of the pollux binary in a sandbox.
type Job struct {
	Args   []string
	Stdin  []byte
	Stdout io.Writer
	// Inputs maps paths in the sandbox to files of the host, which are mounted read-only. They stay readable for the
	// sandbox's group.
	Inputs map[string]string
	// Output, if set, is a directory that Reexec creates for the job to write to. Take files from it only with Reclaim.
	Output string
	// MoreOutputs maps paths in the sandbox to further such directories.
	MoreOutputs map[string]string
	// Nested lets the job call Open once. It needs /dev/fuse.
	Nested bool
}

// Inside reports whether Reexec has started this process.
func Inside() bool { return os.Getuid() == user }

// Reexec runs a job until it exits or ctx is done. None of its processes survives.
func Reexec(ctx context.Context, j Job) error {
	limiter, err := Find("prlimit")
	if err != nil {
		return fmt.Errorf("%w: install util-linux", err)
	}
	limits := []string{fmt.Sprint("--data=", JobMemory), fmt.Sprint("--nproc=", maxProcesses), "--core=0", "--", selfPath}
	cmd := exec.CommandContext(ctx, limiter, append(limits, j.Args...)...)
	stderr := &bounded{limit: maxStderr, full: func() {}}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(j.Stdin), j.Stdout, stderr
	cmd.Env = []string{"PATH=" + searchPath, fmt.Sprint("GOMEMLIMIT=", JobMemory/2), "GOMAXPROCS=4"}
	b, err := newBox(func(*Box) error {
		if err := j.build(); err != nil || !j.Nested {
			return err
		}
		fd, err := mountFUSE()
		if err == nil {
			cmd.ExtraFiles = []*os.File{os.NewFile(uintptr(fd), "fuse")}
		}
		return err
	})
	if err != nil {
		return err
	}
	defer b.Close()
	err = b.start(cmd)
	for _, f := range cmd.ExtraFiles { // otherwise FUSE requests would block forever once the job has died
		f.Close()
	}
	if err != nil {
		return fmt.Errorf("start the sandboxed process: %w", err)
	}
	err = cmd.Wait()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return &Failure{"the sandboxed process", exit.ExitCode(), stderr.kept.String()}
	}
	return err
}

// build runs on the sandbox's thread.
func (j Job) build() error {
	if err := j.mountSources(); err != nil {
		return err
	}
	return errors.Join(
		bindReadOnly("/etc/ld.so.cache"), bind(os.DevNull, os.DevNull, unix.MS_RDONLY),
		mountTmpfs("/tmp", unix.MS_NOEXEC, "size=64m,nr_inodes=64,mode=1777"), copySelf(),
	)
}

// mountSources builds a root directory that contains the job's files.
func (j Job) mountSources() error {
	if err := unshare(); err != nil {
		return err
	}
	// The new root may hide the sources, so open them first.
	sources := map[string]*os.File{}
	defer func() {
		for _, f := range sources {
			f.Close()
		}
	}()
	if err := j.openSources(sources); err != nil {
		return err
	}
	if err := buildRoot(); err != nil {
		return err
	}
	for path, f := range sources {
		flags := uintptr(unix.MS_NODEV | unix.MS_NOEXEC)
		if _, input := j.Inputs[path]; input {
			flags |= unix.MS_RDONLY
		}
		if err := bind(fmt.Sprint("/proc/self/fd/", f.Fd()), path, flags); err != nil {
			return fmt.Errorf("bind-mount %s: %w", f.Name(), err)
		}
	}
	return nil
}

// openSources opens the job's files and grants the sandbox's user access to them.
func (j Job) openSources(sources map[string]*os.File) error {
	grant := func(path, source string, owner int, mode os.FileMode) error {
		f, err := os.Open(source)
		if err != nil {
			return err
		}
		sources[path] = f
		return errors.Join(f.Chown(owner, user), f.Chmod(mode))
	}
	for path, source := range j.Inputs {
		if err := grant(path, source, -1, 0o640); err != nil {
			return err
		}
	}
	if j.Output == "" {
		return nil
	}
	outputs := map[string]string{OutputDir: j.Output}
	maps.Copy(outputs, j.MoreOutputs)
	for path, dir := range outputs {
		if err := os.Mkdir(dir, 0o700); err != nil {
			return err
		}
		if err := grant(path, dir, user, 0o700); err != nil {
			return err
		}
	}
	return nil
}

func mountTmpfs(path string, flags uintptr, options string) error {
	if err := os.Mkdir(root+path, 0o755); err != nil {
		return err
	}
	return unix.Mount("pollux", root+path, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV|flags, options)
}

// copySelf copies the executable, because one that an upgrade has replaced can't be mounted.
func copySelf() error {
	if err := mountTmpfs("/self", 0, "mode=0755"); err != nil {
		return err
	}
	from, err := os.Open("/proc/self/exe")
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.OpenFile(root+selfPath, os.O_WRONLY|os.O_CREATE, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	return errors.Join(err, to.Close())
}

// Reclaim makes a file in a finished job's output private to this process's user. It rejects links and special files.
func Reclaim(path string) error {
	var st unix.Stat_t
	if err := unix.Lstat(path, &st); err != nil {
		return &os.PathError{Op: "lstat", Path: path, Err: err}
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG || st.Nlink != 1 {
		return fmt.Errorf("%s is a link or a special file: treat the input as malicious", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Chown(os.Geteuid(), os.Getegid()), f.Chmod(0o600), f.Sync(), f.Close())
}
