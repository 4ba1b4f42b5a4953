// Package evacuation moves the guests off a host before its daemon stops or the host shuts down.
//
// The daemon has one Evacuation. Its entry points are:
//
//	the daemon stops        -> Leave
//	the API's host-shutdown -> ShutDown
//	any switchover          -> MoveBlocker, to check the replica's host, and then SwitchOver
//
// A guest moves to its replica by a switchover, so it stays protected throughout. If only the daemon stops, a guest
// that can't move stays. If the host shuts down, a guest whose switchover is too slow fails over, and one without a
// replica is shut down by its power button but keeps its desired state. A mirrored guest is never killed: it shuts
// down, and restarts on its mirror.
package evacuation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/failover/stonith"
	"github.com/pollux-ha/pollux/cluster/failover/switchover"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/placement/eligibility"
	"github.com/pollux-ha/pollux/cluster/placement/quarantine"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	switchoverRetryDelay = 3 * time.Second // a switchover that has not happened is requested again
	pollInterval         = 20 * time.Millisecond
	queryAttempts        = 3 // per query to a host, because a pooled connection may have died unnoticed
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config      *config.Config
	Role        pki.Role // the daemon's own
	Log         *zap.Logger
	Records     *eventqueue.Recorder
	Operators   *operations.Log
	Tasks       *taskgroup.Group
	Node        *consensus.Node
	Supervisors *supervisor.Host
	Quarantine  *quarantine.Quarantine

	// Ask returns a host's current report, or an error if its daemon does not respond.
	Ask func(ctx context.Context, host string) (peers.HostInfo, error)
}

// Evacuation moves or stops the guests of this host.
type Evacuation struct {
	deps    Deps
	started atomic.Bool

	once     sync.Once // for ShutDown
	done     chan struct{}
	mu       sync.Mutex
	outcomes map[string]string // what happened to each guest since ShutDown, for display

	switchovers []*Switchover // in progress
}

// New returns an Evacuation that has not started.
func New(p Deps) *Evacuation {
	return &Evacuation{deps: p, done: make(chan struct{}), outcomes: map[string]string{}}
}

// Started reports whether this host is moving its guests away, and should receive none.
func (e *Evacuation) Started() bool { return e.started.Load() }

// Leave switches this host's guests over to their replicas before the daemon stops, if that is configured, and within
// the configured time. A guest that can't move stays, and its process continues without the daemon. If the whole host
// is shutting down nothing can stay, and Leave calls ShutDown.
func (e *Evacuation) Leave() {
	if e.deps.Role != pki.RoleHost {
		return
	}
	ctx := e.deps.Tasks.Context()
	stops, err := stonith.ShutsDown(ctx)
	if err != nil {
		e.deps.Log.Warn("guests that can't be switched over stay on this host", zap.Error(err))
	}
	if stops || e.deps.Supervisors.ShuttingDown() {
		if _, err := e.ShutDown(ctx, "daemon"); err != nil {
			e.deps.Log.Error("the host shuts down", zap.Error(err))
		}
		return
	}
	e.moveAll(ctx)
	e.withdrawAll()
}

// moveAll switches over all guests that can move, if that is configured.
func (e *Evacuation) moveAll(ctx context.Context) {
	if e.deps.Config.Shutdown.Guests != config.ShutdownSwitchover || !e.deps.Node.Current() {
		return
	}
	e.started.Store(true)
	ctx, cancel := context.WithTimeout(ctx, e.deps.Config.Shutdown.Within.D())
	defer cancel()
	var wg sync.WaitGroup
	for _, a := range e.deps.Node.Guests() {
		if !a.Runs() || a.Primary.Host != e.deps.Config.Name {
			continue
		}
		wg.Go(func() {
			what := "given away before the daemon's end"
			if err := e.moveGuest(ctx, a); err != nil {
				what = "stays here after the daemon's end: " + err.Error()
			}
			e.deps.Log.Info(what, zap.String("guest", a.Guest))
			e.deps.Records.Note(audit.RoleChange, a.Guest, a.Term, map[string]any{"what": what})
		})
	}
	wg.Wait()
}

// moveGuest switches one guest over.
func (e *Evacuation) moveGuest(ctx context.Context, a raftstate.Assignment) error {
	for {
		if why := e.MoveBlocker(ctx, a, e.purpose()); why != "" {
			return errors.New(why)
		}
		if a.Mirrored || a.Spec.Mode == raftstate.Mirror {
			return e.moveMirrored(ctx, a)
		}
		if err := e.deps.Supervisors.Supervisor(a.Guest).Switchover(ctx); err != nil {
			e.deps.Log.Info("request a switchover before stopping", zap.String("guest", a.Guest), zap.Error(err))
		}
		for requested := time.Now(); time.Since(requested) < switchoverRetryDelay; {
			is, exists := e.deps.Node.Guest(a.Guest)
			if !exists || !is.Runs() || is.Primary.Host != e.deps.Config.Name {
				e.awaitDemotion(ctx, a.Primary)
				return nil
			}
			if !throttle.Sleep(ctx, pollInterval) {
				return fmt.Errorf("its switchover was not done within %v", e.deps.Config.Shutdown.Within)
			}
			a = is
		}
	}
}

// moveMirrored moves a mirrored guest live, if its memory is copied by the deadline of ctx.
func (e *Evacuation) moveMirrored(ctx context.Context, a raftstate.Assignment) error {
	err := errTooSlow
	if deadline, _ := ctx.Deadline(); !e.Forecasts()[a.Guest].Restarts() {
		err = e.await(ctx, a.Guest, Request{Budget: switchover.Within(time.Until(deadline))})
	}
	if err != nil && !errors.Is(err, ErrRestarted) {
		return err
	}
	ctx, cancel := context.WithTimeout(e.deps.Tasks.Context(), 2*switchoverRetryDelay)
	defer cancel()
	e.awaitDemotion(ctx, a.Primary)
	e.awaitMirror(ctx, a.Guest)
	return nil
}

// purpose returns why guests are moving to other hosts.
func (e *Evacuation) purpose() eligibility.Purpose {
	if e.deps.Supervisors.ShuttingDown() {
		return eligibility.LastResort
	}
	return eligibility.Departure
}

// MoveBlocker returns why a guest can't move to its replica for the given purpose, or "". Two hosts that are both
// stopping don't pass their guests back and forth.
func (e *Evacuation) MoveBlocker(ctx context.Context, a raftstate.Assignment, purpose eligibility.Purpose) string {
	if a.Mode != raftstate.Protected {
		return fmt.Sprintf("it is %s", a.Mode)
	}
	if why := e.deps.Quarantine.Ineligible(a, a.Replica.Host, purpose); why != "" {
		return why // no need to query the host
	}
	p := e.Place(ctx, a, a.Replica.Host)
	return p.Ineligible(purpose)
}

// Place returns what is known about a host as a location for a guest, including the host's own report.
func (e *Evacuation) Place(ctx context.Context, a raftstate.Assignment, host string) eligibility.Candidate {
	info, err := e.ask(ctx, host)
	untested := func(n raftstate.NetSpec) bool { return info.Networks[n.Network()].Peers[a.Primary.Host] == "" }
	if err == nil && a.Runs() && slices.ContainsFunc(a.Spec.Connected(), untested) {
		if primary, err := e.deps.Ask(ctx, a.Primary.Host); err == nil {
			info = info.SeenFrom(primary, a)
		}
	}
	return e.place(a, host, info, err)
}

func (e *Evacuation) place(a raftstate.Assignment, host string, info peers.HostInfo, err error) eligibility.Candidate {
	p := e.deps.Quarantine.Candidate(a, host)
	if err != nil {
		p.Silent = fmt.Sprintf("the daemon of host %s is not responding (%v)", host, err)
		return p
	}
	p.Ends = info.Leaving
	if lost := info.CutOff(a); len(lost) > 0 {
		p.CutOff = lost[0].Text
	}
	return p
}

func (e *Evacuation) ask(ctx context.Context, host string) (info peers.HostInfo, err error) {
	for range queryAttempts {
		if info, err = e.deps.Ask(ctx, host); err == nil || !throttle.Sleep(ctx, pollInterval) {
			break
		}
	}
	return info, err
}

// awaitDemotion waits until a former primary has learned its new role, which it can do only from this daemon.
func (e *Evacuation) awaitDemotion(ctx context.Context, p raftstate.ProcessID) {
	for _, k := range e.deps.Supervisors.Supervisors() {
		o := k.Process(p)
		for o != nil && k.Process(p) == o {
			if _, s, reported := o.LastReport(); reported && s.Role != ipc.RolePrimary || !throttle.Sleep(ctx, pollInterval) {
				return
			}
		}
	}
}

// awaitMirror waits until a guest in mirror mode is mirrored again after its switchover. The replica here learns that
// term only from this daemon.
func (e *Evacuation) awaitMirror(ctx context.Context, guest string) {
	ctx, cancel := context.WithTimeout(ctx, switchoverRetryDelay)
	defer cancel()
	for {
		a, _ := e.deps.Node.Guest(guest)
		if a.Spec.Mode != raftstate.Mirror {
			return
		}
		p := e.deps.Supervisors.Supervisor(guest).Process(a.Replica)
		if p == nil {
			return
		}
		if _, s, _ := p.LastReport(); s.Mode == ipc.ModeMirrored || !throttle.Sleep(ctx, pollInterval) {
			return
		}
	}
}
