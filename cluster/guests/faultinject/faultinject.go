package faultinject

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/guests"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
)

// A trial is a guest that is made to be taken over again and again, while a pair of hosts is qualified. It lasts for as long
// as whoever ordered it waits: the daemon of the first of its hosts knows that, and removes a guest that nobody waits for
// any more with all that it has left. Where that daemon is away for long another host's does it.

const (
	lookEvery = time.Second
	// orphaned is how long the daemon that knows whether a trial is still wanted may be away.
	orphaned = 2 * time.Minute
	ender    = "daemon" // who ends a trial, in the event log: whoever ordered it is gone

	// memoryBytes and diskBytes are enough for the guest and for what its clients write. Both hosts have room for it.
	memoryBytes = 64 << 20
	diskBytes   = 64 << 20
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config   *config.Config
	Role     pki.Role // the daemon's own
	Log      *zap.Logger
	Tasks    *taskgroup.Group
	Node     *consensus.Node
	Reports  *peers.Reports
	Register *guests.Register
	Control  *guests.Control
}

// Trials are those that this host's daemon keeps.
type Trials struct {
	p Deps

	mu     sync.Mutex
	wanted map[string]bool // by guest: somebody waits for it
	over   chan struct{}   // gets a word when nobody does any more
}

// New makes Trials.
func New(p Deps) *Trials {
	return &Trials{p: p, wanted: map[string]bool{}, over: make(chan struct{}, 1)}
}

// Spec is what a trial between this host and another is, but for its CPU. address is its IP address with the length of
// its network's prefix; a network card without a bridge is none.
func (t *Trials) Spec(with string, nic raftstate.NetSpec, address string) raftstate.Spec {
	s := raftstate.Spec{
		Hosts: []string{t.p.Config.Name, with}, Kernel: raftstate.TrialKernel, Cmdline: "quiet=1", Test: true,
		MemoryBytes: memoryBytes, CPUs: 1, Disks: []raftstate.DiskSpec{{SizeBytes: diskBytes}},
	}
	if nic.Bridge != "" {
		s.Nets, s.Cmdline = []raftstate.NetSpec{nic}, s.Cmdline+" ip="+address
	}
	return s
}

// Check says why a trial can't begin.
func (t *Trials) Check(name string, spec raftstate.Spec) error {
	if t.p.Role != pki.RoleHost {
		return fmt.Errorf("%w: %w", errdefs.ErrRefused, errdefs.ErrNoGuests)
	}
	if !(raftstate.Assignment{Guest: name, Spec: spec}).IsTrial() {
		return fmt.Errorf("%w: %q is not a valid test guest name: \"qualify-\" and 12 hexadecimal digits", errdefs.ErrRefused, name)
	}
	if err := t.p.Register.CheckCreate(name, spec); err != nil {
		return err
	}
	for _, a := range t.p.Node.Guests() {
		if a.IsTrial() && slices.ContainsFunc(spec.Hosts, func(h string) bool { return slices.Contains(a.Spec.Hosts, h) }) {
			return fmt.Errorf("%w: %v are already being qualified: their test guest %s exists until that finishes", errdefs.ErrRefused, a.Spec.Hosts, a.Guest)
		}
	}
	return nil
}

// Keep makes a trial and starts it, and returns when ctx ends. The guest is removed then.
func (t *Trials) Keep(ctx context.Context, name string, spec raftstate.Spec, operator string) error {
	if err := t.Check(name, spec); err != nil {
		return err
	}
	defer t.want(name)()
	if err := t.p.Register.Create(ctx, name, spec, true, operator); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-t.p.Tasks.Context().Done():
		return fmt.Errorf("%w: %w", errdefs.ErrUnreachable, errdefs.ErrEnding)
	}
}

// want notes that somebody waits for a trial, until done is called.
func (t *Trials) want(name string) (done func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.wanted[name] = true
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.wanted, name)
		select {
		case t.over <- struct{}{}:
		default:
		}
	}
}

func (t *Trials) isWanted(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.wanted[name]
}

// Watch ends the trials that nobody waits for, until the daemon's end.
func (t *Trials) Watch() {
	orphans, stops := orphans{}, stops{}
	ctx := t.p.Tasks.Context()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.over:
		case <-time.After(lookEvery):
		}
		if !t.p.Node.Current() {
			continue
		}
		for a := range t.p.Node.GuestsOf(t.p.Config.Name) {
			if !a.IsTrial() || t.mayBeWanted(ctx, *a, orphans) {
				continue
			}
			if err := t.end(ctx, *a, stops); err != nil {
				t.p.Log.Info("the guest of a qualification is not removed yet", zap.String("guest", a.Guest), zap.Error(err))
			}
		}
	}
}

func (t *Trials) mayBeWanted(ctx context.Context, a raftstate.Assignment, o orphans) bool {
	owner := a.Spec.Hosts[0]
	if owner == t.p.Config.Name {
		return t.isWanted(a.Guest)
	}
	if _, member := t.p.Node.Member(owner); !member {
		return false
	}
	_, err := t.p.Reports.Of(ctx, owner, peers.AnswerTime)
	return o.wanted(a.Guest, err == nil, fencing.Boot())
}

// orphans are trials whose daemon does not answer, and since when.
type orphans map[string]time.Duration

// wanted says whether a trial may still be wanted. A daemon that answers sees to it itself.
func (o orphans) wanted(guest string, answers bool, now time.Duration) bool {
	if answers {
		delete(o, guest)
		return true
	}
	if _, known := o[guest]; !known {
		o[guest] = now
	}
	return now-o[guest] < orphaned
}

// stops are the processes that were told to stop a trial's guest by force, by the guest.
type stops map[string]raftstate.ProcessID

// due says whether to order a stop. A guest that moves while it is being stopped is given time to shut down by its new host, which does not know
// that nobody waits for that.
func (s stops) due(a raftstate.Assignment) bool {
	return a.Desired != raftstate.DesiredStopped || a.Runs() && s[a.Guest] != a.Primary
}

// end does the next thing by which a trial comes to its end.
func (t *Trials) end(ctx context.Context, a raftstate.Assignment, s stops) error {
	ctx, cancel := context.WithTimeout(ctx, t.p.Config.Timeouts.Propose.D()+peers.AnswerTime)
	defer cancel()
	if s.due(a) {
		t.p.Log.Info("the guest of a qualification is removed", zap.String("guest", a.Guest))
		err := t.p.Control.Stop(ctx, a.Guest, true, 0, ender)
		if err == nil {
			s[a.Guest] = a.Primary
		}
		return err
	}
	if _, err := t.p.Register.CheckDelete(a.Guest); err != nil {
		return nil // it is still stopping
	}
	delete(s, a.Guest)
	return t.p.Register.Delete(ctx, a.Guest, ender)
}
