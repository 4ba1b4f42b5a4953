package diagnosis

import (
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// SlowDisks returns a warning, with the impact, if a guest's disks are slow on this host, or "".
func SlowDisks(s ipc.Status) string {
	if s.SlowDiskMs == 0 {
		return ""
	}
	waits := "the guest waits for them"
	if s.Role != ipc.RolePrimary {
		waits = "its replica here is lagging, which may slow the guest down"
	}
	return fmt.Sprintf("the disks of guest %s are slow, an operation took %v: %s", s.Guest, time.Duration(s.SlowDiskMs)*time.Millisecond, waits)
}

// NoSpace returns a warning if a guest's writes or its local copy are waiting for free space, or "".
func NoSpace(s ipc.Status) string {
	if s.NoRoom == "" {
		return ""
	}
	return fmt.Sprintf("guest %s: %s; free up disk space there, and it continues automatically", s.Guest, s.NoRoom)
}
