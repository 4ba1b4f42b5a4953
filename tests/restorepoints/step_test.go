package restorepoints

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
)

// step is a set of concurrent operations, with at most one fault.
type step struct {
	first      *operation // runs before the others
	operations []*operation
	member     string // that gets all requests; empty: any
	fault      *fault
	victim     string
	early      bool          // the guest has outlived the fault before the operations begin
	outage     time.Duration // the fault ends after this time, or with the operations
}

// call is one execution of an operation.
type call struct {
	*run
	*operation
	ctx    context.Context
	random *rand.Rand
	member string
	client *console.Client
	began  time.Time
	err    error

	made    func(console.RestorePoint) bool // matches the point that must be listed after a success
	settled func()                          // runs when the cluster has settled, whatever the outcome
}

func pick[T any](random *rand.Rand, from ...T) T { return from[random.IntN(len(from))] }

// jitter varies how operations and faults interleave.
func jitter(random *rand.Rand) {
	time.Sleep(time.Duration(random.IntN(pick(random, 1, 30, 200))) * time.Millisecond)
}

func (r *run) newCall(o *operation, s step) *call {
	c := &call{run: r, operation: o, random: rand.New(rand.NewPCG(r.random.Uint64(), 0))}
	c.member = cmp.Or(s.member, pick(c.random, s.victim, "", "", ""), pick(c.random, members...))
	c.client = r.api(c.member)
	return c
}

func (c *call) execute() {
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	c.ctx, c.began = ctx, time.Now()
	c.err = c.do(c)
	c.logf("  %s via %s, %v: %v", c.name, c.member, time.Since(c.began).Round(time.Millisecond), cmp.Or[any](c.err, "ok"))
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		c.t.Errorf("%s hangs", c.name)
	}
}

// replication is the mode that the guest is really in, whichever is configured.
func replication(g *console.Guest) string {
	switch p := process(g, g.Primary); {
	case g.Replica == "":
		return "solo"
	case g.Assignment.Mirrored:
		return "mirror"
	case demo.InLockstep(p) && p.Lockstep.Agreed > 0:
		return "lockstep"
	}
	return "checkpoints"
}

// take runs a step and checks its results.
func (r *run) take(s step) {
	r.number++
	mode := replication(r.before)
	r.logf("step %d: term %d, primary %s, replica %q, %s", r.number, r.before.Term, r.before.Primary, r.before.Replica, mode)
	if s.early {
		r.inject(s)
		if r.before.Replica != "" && s.fault != fillEveryBulk {
			r.awaitWrites()
		}
	}
	var calls []*call
	for _, o := range s.operations {
		calls = append(calls, r.newCall(o, s))
	}
	if s.first != nil {
		c := r.newCall(s.first, s)
		if c.execute(); c.err == nil {
			mode = "after " + c.name
		}
	}
	var running sync.WaitGroup
	for _, c := range calls {
		running.Go(func() { jitter(c.random); c.execute() })
	}
	done := make(chan struct{})
	go func() { running.Wait(); close(done) }()
	if s.fault != nil {
		if !s.early {
			jitter(r.random)
			r.inject(s)
		}
		select {
		case <-done:
		case <-time.After(s.outage):
		}
		r.heal(s)
	}
	<-done

	r.settle()
	var captures []*call
	for _, c := range calls {
		if c.settled != nil {
			c.settled()
		}
		r.counts.add(c.name, c.err == nil)
		if c.made != nil && c.err == nil {
			r.counts.add("point: "+mode, true)
			captures = append(captures, c)
		}
	}
	r.logf("  settled")
	r.checkGuest()
	r.checkProtected()
	r.checkList(captures)
	r.noteProtection()
	if len(r.site.copies) > 0 {
		r.checkSite(time.Time{})
	}
}
