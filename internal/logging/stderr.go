package logging

import (
	"os"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"
)

// Stderr returns the queue for standard error, which all logs of the process share.
var Stderr = sync.OnceValue(func() *Queue { return NewQueue(unblock(unix.Stderr)) })

// pipeBytes is the pipe size to request, so that a crash report fits while the reader is slow. It is the most that an
// unprivileged user may request.
const pipeBytes = 1 << 20

// unblock returns a separate descriptor for fd's file, and makes fd itself non-blocking where that affects no other
// process. A crash report is written directly to fd, bypassing the queue, and would otherwise hang the process instead
// of ending it.
//
// With a separate descriptor, a broken pipe is also an ordinary error. On descriptor 2 it would kill a Go program.
func unblock(fd int) *os.File {
	var st unix.Stat_t
	if unix.Fstat(fd, &st) == nil {
		switch st.Mode & unix.S_IFMT {
		case unix.S_IFIFO, unix.S_IFCHR:
			// Reopen it, so that other processes that share the pipe or terminal are unaffected.
			own, err := unix.Open("/proc/self/fd/"+strconv.Itoa(fd), unix.O_WRONLY|unix.O_NONBLOCK|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
			if err == nil {
				_, _ = unix.FcntlInt(uintptr(own), unix.F_SETPIPE_SZ, pipeBytes)
				_ = unix.Dup3(own, fd, 0)
				return os.NewFile(uintptr(own), "standard error")
			}
		case unix.S_IFSOCK:
			if os.Getenv("JOURNAL_STREAM") != "" { // systemd created it for this service alone
				_ = unix.SetNonblock(fd, true)
			}
		}
	}
	own, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return nil // it is closed, and so every write fails
	}
	return os.NewFile(uintptr(own), "standard error")
}
