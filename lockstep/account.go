package lockstep

import (
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
)

// Account is what a primary has let out, as of the moment from which it lets out nothing more. Set beside the epoch from which another host has gone
// on, it shows whether anybody outside has seen something that the guest has forgotten.
type Account struct {
	Outcome     primaryfsm.Outcome
	Why         string
	PrimaryTerm raftstate.Term // in which this process became the primary

	Captured raftstate.Epoch // newest
	Acked    raftstate.Epoch // newest whose acknowledgement has arrived here
	Released raftstate.Epoch // newest of which any output was let out; 0: none was
	Agreed   raftstate.Epoch // newest of which any was let out because the replica's run had sent it too. Released does not count that
	Dropped  int             // pieces of output that were held, and never left this host
}

// giveAccount has Config.Account told, once. e.mu is held.
func (e *Engine) giveAccount(o primaryfsm.Outcome, why string) {
	if !e.begun || e.accounted || e.cfg.Account == nil {
		return
	}
	e.accounted = true
	a := Account{
		Outcome: o, Why: why, PrimaryTerm: e.core.PrimaryTerm(),
		Captured: e.core.Captured(), Acked: e.core.Acked(), Released: e.out.Left(), Agreed: e.out.Agreed(), Dropped: e.dropped + e.out.Held(),
	}
	e.later = append(e.later, func() { e.cfg.Account(a) })
}
