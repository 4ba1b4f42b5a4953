package logging

import (
	"os"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"
)

// Stderr is the way to this process's standard error, the same for all logs of the process.
var Stderr = sync.OnceValue(func() *Queue { return NewQueue(unblock(unix.Stderr)) })

// pipeBytes is how much of a crash's text a pipe takes while its reader is slow: what a user may ask the kernel for.
const pipeBytes = 1 << 20

// unblock returns a descriptor of its own for what fd writes to, and sees to it that nobody who writes to fd waits either, as far as
// that is nobody else's business: the text of a crash goes there, past every queue, and the process would hang with it and not end.
//
// A file of its own also means that a reader who has gone is an error like others: on descriptor 2 it ends a Go program.
func unblock(fd int) *os.File {
	var st unix.Stat_t
	if unix.Fstat(fd, &st) == nil {
		switch st.Mode & unix.S_IFMT {
		case unix.S_IFIFO, unix.S_IFCHR:
			// Whoever else has the pipe or the terminal open must not find it changed: it is opened anew.
			own, err := unix.Open("/proc/self/fd/"+strconv.Itoa(fd), unix.O_WRONLY|unix.O_NONBLOCK|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
			if err == nil {
				_, _ = unix.FcntlInt(uintptr(own), unix.F_SETPIPE_SZ, pipeBytes)
				_ = unix.Dup3(own, fd, 0)
				return os.NewFile(uintptr(own), "standard error")
			}
		case unix.S_IFSOCK:
			if os.Getenv("JOURNAL_STREAM") != "" { // systemd has made it for this service alone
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
