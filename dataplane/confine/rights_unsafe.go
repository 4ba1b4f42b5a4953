package confine

import (
	"errors"
	"fmt"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The resource limits. A machine needs one or two descriptors per vCPU and per queue. Go needs a thread per vCPU and
// per blocking call.
const (
	maxFiles   = 4096
	maxThreads = 4096 // of the process's own user
)

// limit sets resource limits. ownUser is true if no other process has this one's user: the thread limit counts all of a
// user's processes.
func limit(ownUser bool) error {
	set := map[int]uint64{
		unix.RLIMIT_CORE: 0, unix.RLIMIT_NOFILE: maxFiles, unix.RLIMIT_MSGQUEUE: 0, unix.RLIMIT_RTPRIO: 0, unix.RLIMIT_NICE: 0,
	}
	if ownUser {
		set[unix.RLIMIT_NPROC] = maxThreads
	}
	var errs []error
	for what, bound := range set {
		var now unix.Rlimit
		err := unix.Getrlimit(what, &now)
		if err == nil {
			bound = min(bound, now.Max)
			err = unix.Prlimit(0, what, &unix.Rlimit{Cur: bound, Max: bound}, nil)
		}
		errs = append(errs, namedErr(fmt.Sprintf("limit %d", what), err))
	}
	return errors.Join(errs...)
}

var errCgo = errors.New("this binary was built with cgo, whose threads Go can't reach")

// onAllThreads makes a system call on every thread. Later threads inherit its effect.
func onAllThreads(what string, trap, a, b, c uintptr) error {
	_, _, e := syscall.AllThreadsSyscall(trap, a, b, c)
	switch e {
	case 0:
		return nil
	case syscall.ENOTSUP:
		return fmt.Errorf("%s: %w", what, errCgo)
	}
	return fmt.Errorf("%s: %w", what, e)
}

const capabilities = 64 // more than exist

// dropBounding empties the capability bounding set.
func dropBounding() error {
	for c := range uintptr(capabilities) {
		has, err := unix.PrctlRetInt(unix.PR_CAPBSET_READ, c, 0, 0, 0)
		if errors.Is(err, unix.EINVAL) {
			return nil // that was the last one
		}
		if err != nil {
			return fmt.Errorf("inspect capability %d: %w", c, err)
		}
		if has == 0 {
			continue
		}
		if err := onAllThreads("empty the bounding set", unix.SYS_PRCTL, unix.PR_CAPBSET_DROP, c, 0); err != nil {
			return err
		}
	}
	return nil
}

// dropCapabilities drops all capabilities. The ambient set is cleared with the permitted one.
func dropCapabilities() error {
	hdr := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var none [2]unix.CapUserData
	err := onAllThreads("drop capabilities", unix.SYS_CAPSET, uintptr(unsafe.Pointer(&hdr)), uintptr(unsafe.Pointer(&none)), 0)
	return errors.Join(err,
		onAllThreads("set no_new_privs", unix.SYS_PRCTL, unix.PR_SET_NO_NEW_PRIVS, 1, 0),
		// No other process of the same user may inspect this one, and it leaves no core dump.
		namedErr("make the process non-dumpable", unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0)))
}

// switchUser changes to the process's own user and groups.
func switchUser(o Options) error {
	if o.User == 0 {
		return errors.New(o.WithoutUser)
	}
	id := int(o.User)
	if err := syscall.Setgroups(o.Groups); err != nil {
		return fmt.Errorf("leave the groups: %w", err)
	}
	if err := syscall.Setresgid(id, id, id); err != nil {
		return fmt.Errorf("become group %d: %w", id, err)
	}
	if err := syscall.Setresuid(id, id, id); err != nil {
		return fmt.Errorf("%w: become user %d: %w", errInterrupted, id, err)
	}
	return nil
}

// install installs a filter on every thread.
func install(filter []unix.SockFilter, log bool) error {
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("give up new privileges: %w", err)
	}
	prog := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	flags := uintptr(unix.SECCOMP_FILTER_FLAG_TSYNC)
	if log {
		flags |= unix.SECCOMP_FILTER_FLAG_LOG
	}
	r, _, e := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&prog)))
	switch {
	case e == unix.EINVAL && log: // a kernel before 4.14
		return install(filter, false)
	case e == unix.ENOSYS, e == unix.EINVAL:
		return errors.New("this kernel has no seccomp filters (CONFIG_SECCOMP_FILTER)")
	case e != 0:
		return fmt.Errorf("install the filter: %w", e)
	case r != 0:
		return fmt.Errorf("install the filter: thread %d has another one", r)
	}
	return nil
}
