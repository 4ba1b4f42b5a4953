package roles

import (
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Facts returns the replica side's current facts about the guest's protection. Those of the primary's side come from
// lockstep.Engine.Status.
func (r *Roles) Facts() (all []ipc.Fact) {
	r.mu.Lock()
	unfit := r.unfit
	r.mu.Unlock()
	if unfit != "" {
		all = append(all, ipc.Fact{Kind: ipc.FactUnfit, Text: unfit})
	}
	if c, pending := r.side.PendingProposal(); pending && c.Kind == raftstate.Promote {
		all = append(all, ipc.Fact{Kind: ipc.FactRequestsFailover, Text: c.Reason})
	}
	if why := r.side.Suspicion(); why != "" {
		all = append(all, ipc.Fact{Kind: ipc.FactSuspects, Text: why})
	}
	if r.side.AwaitsBoot() {
		all = append(all, ipc.Fact{Kind: ipc.FactAwaitsBoot})
	}
	if r.lags() {
		all = append(all, ipc.Fact{Kind: ipc.FactLag, Text: fmt.Sprintf("its disks take more than %v to respond or to store acknowledged writes", lagLimit)})
	}
	return append(all, r.monitor.facts()...)
}

// lagLimit is how long an acknowledged epoch may take to become durable on the replica, and its storage to respond.
const lagLimit = 3 * time.Second

// lags reports whether lagLimit is or recently was exceeded. The lag drops with each fsync, and the alarm must not
// flap.
func (r *Roles) lags() bool {
	if r.cfg.Store == nil {
		return false
	}
	lag, now := max(r.cfg.Store.Lag(), r.monitor.snapshot().Hung()), r.cfg.Clock()
	r.mu.Lock()
	defer r.mu.Unlock()
	if lag > lagLimit {
		r.lagUntil = now + 2*lagLimit
	}
	return r.engine == nil && now < r.lagUntil
}
