package campaign

import (
	"context"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// Lockstep is how incidents have found a guest whose mode allows that.
type Lockstep struct {
	// Incidents began in lockstep. Agreed and Differences count the answers in the periods before them, from the
	// clients' first reply on.
	Incidents   int    `json:"incidents"`
	Agreed      uint64 `json:"agreed"`
	Differences uint64 `json:"differences"`
}

// differ makes the two copies of the guest diverge every few milliseconds until ctx ends, so that faults hit during a
// divergence: each copy numbers a new connection in its own way. These connections are not checked.
func (r *run) differ(ctx context.Context) {
	for random := rand.New(rand.NewPCG(r.options.Seed, 1)); ctx.Err() == nil; pause(ctx, random, r.options.times(40*time.Millisecond)) {
		try, cancel := context.WithTimeout(ctx, r.options.times(time.Second))
		if c, err := r.stage.Lab.Dial(try, demo.GuestAddress); err == nil {
			c.Close()
		}
		cancel()
	}
}

// inLockstep waits for that, if the guest's mode insists on it and no incident has damaged the replica's memory. It returns what counts the answers from then on into the report.
func (r *run) inLockstep(ctx context.Context, mode raftstate.OutputMode) (count func(), err error) {
	if mode == raftstate.AlwaysLockstep {
		// Lockstep's backoff doubles with each failure of the replica, so it can be as long as all earlier ones together.
		ctx, cancel := context.WithTimeout(ctx, r.options.waitTimeout()+time.Since(r.began))
		defer cancel()
		err = r.stage.Await(ctx, "the guest was in lockstep", func(p *ipc.Status) bool {
			return demo.InLockstep(p) || p.Lockstep != nil && strings.Contains(p.Lockstep.Why, memory.ErrPriorDamage.Error())
		})
	}
	before := r.stage.Primary()
	return func() { r.report.countLockstep(before, r.stage.Primary()) }, err
}

func (r *Report) countLockstep(before, now *ipc.Status) {
	if !demo.InLockstep(now) {
		return
	}
	if r.Lockstep == nil {
		r.Lockstep = &Lockstep{}
	}
	r.Lockstep.Incidents++
	if demo.InLockstep(before) && before.ProcessID == now.ProcessID && before.Term == now.Term {
		r.Lockstep.Agreed += now.Lockstep.Agreed - before.Lockstep.Agreed
		r.Lockstep.Differences += now.Lockstep.Differences - before.Lockstep.Differences
	}
}
