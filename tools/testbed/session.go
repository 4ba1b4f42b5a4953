package testbed

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// sessionVariable marks the process that Isolate has started.
const sessionVariable = "POLLUX_DEMO_SESSION"

// InSession reports whether this process is PID 1 of a session.
func InSession() bool { return BelowSession() && os.Getpid() == 1 }

// BelowSession reports whether this is any process of a session.
func BelowSession() bool { return os.Getenv(sessionVariable) != "" }

// Isolate re-executes this binary with the same arguments as PID 1 of a new session, and returns its exit code. The
// session dies with this process, even if that is killed. When ctx is done, the session gets SIGTERM.
//
// For an unprivileged user the session also gets a user namespace, in which it may administer its own networks.
func Isolate(ctx context.Context) (int, error) { return IsolateArgs(ctx, os.Args[1:], os.Stdout) }

// IsolateArgs is like Isolate, with the given arguments and standard output.
func IsolateArgs(ctx context.Context, args []string, out io.Writer) (int, error) {
	// Pdeathsig fires when the thread that started the child exits.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	cmd := exec.Command("/proc/self/exe", args...)
	cmd.Args[0] = os.Args[0]
	cmd.Env = append(os.Environ(), sessionVariable+"=1")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, out, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWPID | unix.CLONE_NEWNS | unix.CLONE_NEWNET | unix.CLONE_NEWIPC,
		Pdeathsig:  unix.SIGKILL,
	}
	if os.Geteuid() != 0 {
		cmd.SysProcAttr.Cloneflags |= unix.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Geteuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getegid(), Size: 1}}
	}
	if err := cmd.Start(); err != nil {
		return 0, fmt.Errorf("start a session in new namespaces: %w%s", err, namespaceHint(err))
	}
	// On Ctrl-C the terminal signals the child too; a second signal is harmless.
	stop := context.AfterFunc(ctx, func() { _ = cmd.Process.Signal(unix.SIGTERM) })
	defer stop()
	err := cmd.Wait()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		return 0, fmt.Errorf("wait for the session: %w", err)
	}
	if code := cmd.ProcessState.ExitCode(); code >= 0 {
		return code, nil
	}
	return 0, fmt.Errorf("the session was terminated: %s", cmd.ProcessState)
}

func namespaceHint(err error) string {
	if !errors.Is(err, unix.EPERM) && !errors.Is(err, unix.ENOSPC) && !errors.Is(err, unix.EACCES) {
		return ""
	}
	if os.Geteuid() == 0 {
		return " (root cannot create namespaces here; in a container, add the capability SYS_ADMIN)"
	}
	return " (user namespaces are not allowed here: run it as root, or as root set sysctl kernel.unprivileged_userns_clone=1 and user.max_user_namespaces above 0, and kernel.apparmor_restrict_unprivileged_userns=0 where that exists)"
}

// setUpMounts prepares the mounts for PID 1 of new namespaces: it makes them private, and mounts a /proc that shows the
// namespace's own processes.
func setUpMounts() error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("mount /proc (in a container this needs an unmasked /proc): %w", err)
	}
	// /sys shows the interfaces of the network namespace in which it was mounted. A container may forbid this mount;
	// readers of /sys then find the wrong interfaces and report that.
	_ = unix.Mount("sysfs", "/sys", "sysfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "")
	return nil
}

// waitTimeout bounds waits that are brief unless something is broken.
const waitTimeout = 10 * time.Second
