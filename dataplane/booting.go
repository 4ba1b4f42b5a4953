package dataplane

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// booting remembers when the guest began to boot after a failover to this mirror.
type booting struct {
	term  raftstate.Term // of that failover
	began time.Duration
}

// addStatus adds ipc.FactBooting to a status during the first ipc.BootTime.
func (b *booting) addStatus(s *ipc.Status, a raftstate.Assignment, now time.Duration) {
	if !a.Restarts() || a.Primary != s.ProcessID || s.Fact(ipc.FactAwaitsBoot) != nil {
		b.term = 0
		return
	}
	if b.term != a.Restarted {
		b.term, b.began = a.Restarted, now
	}
	if now-b.began < ipc.BootTime {
		s.Facts = append(s.Facts, ipc.Fact{Kind: ipc.FactBooting})
	}
}
