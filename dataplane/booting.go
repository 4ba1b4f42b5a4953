package dataplane

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
)

// booting remembers when the guest began to boot after a failover to this mirror.
type booting struct {
	term  pact.Term // of that failover
	began time.Duration
}

// tell adds link.FactBooting to a status during the first link.BootTime.
func (b *booting) tell(s *link.Status, a pact.Assignment, now time.Duration) {
	if !a.Restarts() || a.Primary != s.Party || s.Fact(link.FactAwaitsBoot) != nil {
		b.term = 0
		return
	}
	if b.term != a.Restarted {
		b.term, b.began = a.Restarted, now
	}
	if now-b.began < link.BootTime {
		s.Facts = append(s.Facts, link.Fact{Kind: link.FactBooting})
	}
}
