package lockstep

import (
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
)

// Account records what output a primary had released when it stopped releasing for good. Compared with the epoch from
// which another host continued, it shows whether a client saw output from state that the guest has lost.
type Account struct {
	Outcome     primaryfsm.Outcome
	Why         string
	PrimaryTerm raftstate.Term // term in which this process became the primary

	Captured raftstate.Epoch // latest captured epoch
	Acked    raftstate.Epoch // latest epoch whose acknowledgement arrived here
	Released raftstate.Epoch // latest epoch with any released output; 0 if none
	Agreed   raftstate.Epoch // latest epoch with output released by a lockstep match, which Released does not count
	Dropped  int             // held output items that never left this host
}

// reportAccount schedules the one call of Config.Account. The caller must hold e.mu.
func (e *Engine) reportAccount(o primaryfsm.Outcome, why string) {
	if !e.begun || e.accounted || e.cfg.Account == nil {
		return
	}
	e.accounted = true
	a := Account{
		Outcome: o, Why: why, PrimaryTerm: e.core.PrimaryTerm(),
		Captured: e.core.Captured(), Acked: e.core.Acked(), Released: e.out.Released(), Agreed: e.out.Agreed(), Dropped: e.dropped + e.out.Held(),
	}
	e.deferred = append(e.deferred, func() { e.cfg.Account(a) })
}
