package hostcheck

import (
	"math"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/tools/qualify/hostrules"
)

// limits reads the limits of the daemon with the given PID, or of this process if the PID is 0.
func (s system) limits(daemon int) hostrules.Limits {
	l := hostrules.Limits{Daemon: daemon != 0}
	pid := "self"
	if l.Daemon {
		pid = strconv.Itoa(daemon)
	}
	for line := range strings.Lines(s.text("proc", pid, "limits")) {
		rest, ok := strings.CutPrefix(line, "Max open files")
		if f := strings.Fields(rest); ok && len(f) > 1 {
			l.Files = limit(f[1]) // the hard limit: Go raises the soft limit to it
		}
	}
	if f := strings.Fields(s.text("proc/sys/fs/file-nr")); len(f) == 3 {
		l.SystemOpen, l.SystemFiles = limit(f[0]), limit(f[2])
	}
	return l
}

func limit(s string) uint64 {
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		return math.MaxUint64 // "unlimited"
	}
	return n
}
