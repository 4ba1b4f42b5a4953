package sensors

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Descriptors returns a warning if this process can't open more files or connections, or soon can't, else "".
func Descriptors() string {
	const remedy = "raise LimitNOFILE= of its service, or fs.file-max, or find the process that uses them"
	open, err := os.ReadDir("/proc/self/fd")
	if errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) {
		return "no file descriptor is left: " + remedy
	}
	var limit unix.Rlimit
	if err != nil || unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) != nil {
		return ""
	}
	if n := uint64(len(open)); n >= limit.Cur-limit.Cur/10 {
		return fmt.Sprintf("%d of %d file descriptors are in use: %s", n, limit.Cur, remedy)
	}
	return ""
}
