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

// A trial is a test guest that fails over repeatedly while a pair of hosts is qualified. It exists as long as the
// client that requested it keeps waiting. The daemon on its first host tracks that, and removes an abandoned trial with
// all its data. If that daemon is unreachable for long, another host's daemon does.

const (
	pollInterval = time.Second
	// orphanTimeout is how long the daemon that tracks a trial may be unreachable.
	orphanTimeout   = 2 * time.Minute
	cleanupOperator = "daemon" // logged as ending a trial, since its requester is gone

	// memoryBytes and diskBytes are enough for the guest and for what its clients write, and small enough for both
	// hosts.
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
	Register *guests.Registry
	Control  *guests.Control
}

// Trials manages the trials of this host's daemon.
type Trials struct {
	deps Deps

	mu       sync.Mutex
	wanted   map[string]bool // by guest; true while a client waits for it
	released chan struct{}   // signalled when a client stops waiting
}

// New returns a Trials.
func New(p Deps) *Trials {
	return &Trials{deps: p, wanted: map[string]bool{}, released: make(chan struct{}, 1)}
}

// Spec returns the spec of a trial between this host and another, without its CPU model. address is its IP address with
// the prefix length. A NIC without a bridge is omitted.
func (t *Trials) Spec(with string, nic raftstate.NetSpec, address string) raftstate.Spec {
	s := raftstate.Spec{
		Hosts: []string{t.deps.Config.Name, with}, Kernel: raftstate.TrialKernel, Cmdline: "quiet=1", Test: true,
		MemoryBytes: memoryBytes, CPUs: 1, Disks: []raftstate.DiskSpec{{SizeBytes: diskBytes}},
	}
	if nic.Bridge != "" {
		s.Nets, s.Cmdline = []raftstate.NetSpec{nic}, s.Cmdline+" ip="+address
	}
	return s
}

// Check returns an error if a trial can't start.
func (t *Trials) Check(name string, spec raftstate.Spec) error {
	if t.deps.Role != pki.RoleHost {
		return fmt.Errorf("%w: %w", errdefs.ErrRefused, errdefs.ErrNoGuests)
	}
	if !(raftstate.Assignment{Guest: name, Spec: spec}).IsTrial() {
		return fmt.Errorf("%w: %q is not a valid test guest name: \"qualify-\" and 12 hexadecimal digits", errdefs.ErrRefused, name)
	}
	if err := t.deps.Register.CheckCreate(name, spec); err != nil {
		return err
	}
	for _, a := range t.deps.Node.Guests() {
		if a.IsTrial() && slices.ContainsFunc(spec.Hosts, func(h string) bool { return slices.Contains(a.Spec.Hosts, h) }) {
			return fmt.Errorf("%w: %v are already being qualified: their test guest %s exists until that finishes", errdefs.ErrRefused, a.Spec.Hosts, a.Guest)
		}
	}
	return nil
}

// Run creates and starts a trial, and returns when ctx ends. The guest is then removed.
func (t *Trials) Run(ctx context.Context, name string, spec raftstate.Spec, operator string) error {
	if err := t.Check(name, spec); err != nil {
		return err
	}
	defer t.want(name)()
	if err := t.deps.Register.Create(ctx, name, spec, true, operator); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-t.deps.Tasks.Context().Done():
		return fmt.Errorf("%w: %w", errdefs.ErrUnreachable, errdefs.ErrStopping)
	}
}

// want marks a trial as wanted until done is called.
func (t *Trials) want(name string) (done func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.wanted[name] = true
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.wanted, name)
		select {
		case t.released <- struct{}{}:
		default:
		}
	}
}

func (t *Trials) isWanted(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.wanted[name]
}

// Watch removes abandoned trials until the daemon exits.
func (t *Trials) Watch() {
	orphans, stops := orphans{}, stops{}
	ctx := t.deps.Tasks.Context()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.released:
		case <-time.After(pollInterval):
		}
		if !t.deps.Node.Current() {
			continue
		}
		for a := range t.deps.Node.GuestsOf(t.deps.Config.Name) {
			if !a.IsTrial() || t.mayBeWanted(ctx, *a, orphans) {
				continue
			}
			if err := t.end(ctx, *a, stops); err != nil {
				t.deps.Log.Info("the guest of a qualification is not removed yet", zap.String("guest", a.Guest), zap.Error(err))
			}
		}
	}
}

func (t *Trials) mayBeWanted(ctx context.Context, a raftstate.Assignment, o orphans) bool {
	owner := a.Spec.Hosts[0]
	if owner == t.deps.Config.Name {
		return t.isWanted(a.Guest)
	}
	if _, member := t.deps.Node.Member(owner); !member {
		return false
	}
	_, err := t.deps.Reports.Of(ctx, owner, peers.ResponseTimeout)
	return o.wanted(a.Guest, err == nil, fencing.Boot())
}

// orphans records since when each trial's daemon has been unresponsive.
type orphans map[string]time.Duration

// wanted reports whether a trial may still be wanted. A responsive daemon removes its own trials.
func (o orphans) wanted(guest string, answers bool, now time.Duration) bool {
	if answers {
		delete(o, guest)
		return true
	}
	if _, known := o[guest]; !known {
		o[guest] = now
	}
	return now-o[guest] < orphanTimeout
}

// stops records, by guest, the process that was sent a forced stop.
type stops map[string]raftstate.ProcessID

// due reports whether a stop must be sent. If a guest fails over while it is being stopped, its new host does not know
// that the stop was forced, and would wait for a shutdown.
func (s stops) due(a raftstate.Assignment) bool {
	return a.Desired != raftstate.DesiredStopped || a.Runs() && s[a.Guest] != a.Primary
}

// end takes the next step in removing a trial.
func (t *Trials) end(ctx context.Context, a raftstate.Assignment, s stops) error {
	ctx, cancel := context.WithTimeout(ctx, t.deps.Config.Timeouts.Propose.D()+peers.ResponseTimeout)
	defer cancel()
	if s.due(a) {
		t.deps.Log.Info("the guest of a qualification is removed", zap.String("guest", a.Guest))
		err := t.deps.Control.Stop(ctx, a.Guest, true, 0, cleanupOperator)
		if err == nil {
			s[a.Guest] = a.Primary
		}
		return err
	}
	if _, err := t.deps.Register.CheckDelete(a.Guest); err != nil {
		return nil // it is still stopping
	}
	delete(s, a.Guest)
	return t.deps.Register.Delete(ctx, a.Guest, cleanupOperator)
}
