package evacuation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/operations/origin"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// When a host shuts down, no guest process may be left on it, because it would be killed. Protected guests move to
// their replicas. The others, for example those whose replica's host shuts down too, have their power button pressed.
// Guests that started after others stop before them. All keep their desired state, and start again when the hosts are
// back.
//
// A host without guests waits for other hosts that are shutting down, because their guests may need its vote and its
// replicas. Then it gives up its replicas while the network is still up, so that the guests of the remaining hosts go
// solo at once.

const (
	shutdownPollInterval = 100 * time.Millisecond
	remotePollInterval   = 500 * time.Millisecond // for polling other hosts
	// failoverTimeout is how long a replica may take to become the primary after the primary's process was killed.
	failoverTimeout = 30 * time.Second
)

// CheckShutDown returns an error if this member is not a host, and so has no guests.
func (e *Evacuation) CheckShutDown() error {
	if e.deps.Role != pki.RoleHost {
		return errdefs.ErrNoGuests
	}
	return nil
}

// ShutDown moves or stops all guest processes on this host, because it is about to power off. This daemon starts none
// again. ShutDown returns when that is done or ctx ends, with the outcome for each guest that ran here. A second call
// joins the first.
func (e *Evacuation) ShutDown(ctx context.Context, operator string) (map[string]string, error) {
	if err := e.CheckShutDown(); err != nil {
		return nil, err
	}
	e.once.Do(func() {
		e.deps.Supervisors.ShutDown()
		e.started.Store(true)
		e.deps.Log.Info("the host is shutting down: its guests move to their replicas, or stop", zap.String("operator", operator))
		detail := map[string]any{"what": "the host shuts down"}
		origin.Of(ctx).AddTo(detail)
		e.deps.Records.Add(audit.Event{Time: time.Now(), Kind: audit.Operator, Actor: cmp.Or(operator, "daemon"), Detail: detail})
		if !e.deps.Tasks.Go(func() {
			defer close(e.done)
			e.evacuateAll()
		}) {
			close(e.done)
		}
	})
	var err error
	select {
	case <-e.done:
	case <-ctx.Done():
		err = fmt.Errorf("%w: guests still run here", errdefs.ErrTimeout)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return maps.Clone(e.outcomes), err
}

// evacuateAll returns when no guest process is left on this host. It ignores unkillable ones, or the host could never
// be switched off.
func (e *Evacuation) evacuateAll() {
	var wg sync.WaitGroup
	defer wg.Wait()
	var mu sync.Mutex
	inProgress := map[string]bool{} // guests that are being evacuated
	replicasDropped := false
	for throttle.Sleep(e.deps.Tasks.Context(), shutdownPollInterval) {
		left, busy := false, false
		for _, k := range e.deps.Supervisors.Supervisors() {
			p := k.Runner()
			if p != nil && p.Unkillable() {
				p = nil
			}
			left = left || slices.ContainsFunc(k.Processes(), func(p *process.Process) bool { return !p.Unkillable() })
			busy = busy || p != nil
			mu.Lock()
			begin := p != nil && !inProgress[k.Guest]
			if begin {
				inProgress[k.Guest] = true
			}
			mu.Unlock()
			if !begin {
				continue
			}
			wg.Go(func() {
				e.evacuateGuest(k, p)
				mu.Lock()
				defer mu.Unlock()
				delete(inProgress, k.Guest) // a replica here may still become the primary
			})
		}
		switch {
		case !left:
			return
		case !busy && !replicasDropped && !e.othersShuttingDown():
			e.deps.Log.Info("no guest is running here; stopping the replicas")
			replicasDropped = true
			e.deps.Supervisors.GiveUpReplicas()
		}
	}
}

// evacuateGuest moves the guest that runs in p to its replica, or shuts it down. It returns when p no longer runs the
// guest.
func (e *Evacuation) evacuateGuest(k *supervisor.Supervisor, p *process.Process) {
	select {
	case <-p.Done(): // the outcome is already reported, and the supervisor is about to forget the process
		return
	default:
	}
	within, cancel := context.WithTimeout(e.deps.Tasks.Context(), e.deps.Config.Shutdown.Within.D())
	defer cancel()
	err := e.moveOut(within, k.Guest)
	if err == nil {
		a, _ := e.deps.Node.Guest(k.Guest)
		e.outcome(k.Guest, a.Term, movedText(a))
		return
	}
	if result := e.restartOnMirror(k, p); result != "" {
		a, _ := e.deps.Node.Guest(k.Guest)
		e.outcome(k.Guest, a.Term, fmt.Sprintf("%s: %v", result, err))
		for k.Runner() == p && !p.Unkillable() && throttle.Sleep(e.deps.Tasks.Context(), pollInterval) { // or its outcome would be reported again
		}
		return
	}
	if a, ok := e.forceFailover(k.Guest, p); ok {
		e.outcome(k.Guest, a.Term, fmt.Sprintf("%s, which has taken it over: %v", movedText(a), err))
		return
	}
	e.deps.Log.Info("the guest shuts down with its host", zap.String("guest", k.Guest), zap.Error(err))
	e.awaitDependents(k.Guest)
	e.recordPlannedExit(p)
	k.StopWithHost()
	result := "it has shut down"
	for ended := false; !ended; {
		select {
		case <-p.Done():
			ended = true
		case <-e.deps.Tasks.Context().Done():
			return
		case <-time.After(remotePollInterval):
			if ended = p.Unkillable(); ended {
				result = "its process can't be killed: it is blocked in the kernel, for example on an unresponsive disk"
			}
		}
	}
	a, _ := e.deps.Node.Guest(k.Guest)
	if why := k.Forced(); why != "" && !p.Unkillable() {
		result = why
	}
	e.outcome(k.Guest, a.Term, fmt.Sprintf("%s. It could not go on elsewhere: %v", result, err))
}

// forceFailover kills a guest's process if the replica will then take over, as after a power failure, and returns the
// new assignment. It is for a guest whose switchover has timed out: if shut down instead, the guest would be off until
// its host is back.
func (e *Evacuation) forceFailover(guest string, p *process.Process) (a raftstate.Assignment, ok bool) {
	ctx, cancel := context.WithTimeout(e.deps.Tasks.Context(), failoverTimeout)
	defer cancel()
	a, _ = e.deps.Node.Guest(guest)
	if _, s, _ := p.LastReport(); !canFailOver(a, p.ProcessID, s.Mode) || losesMemory(a, p) || e.MoveBlocker(ctx, a, e.purpose()) != "" {
		return a, false
	}
	e.deps.Log.Warn("a guest's switchover takes too long; its replica takes over", zap.String("guest", guest))
	e.recordPlannedExit(p)
	p.Kill()
	for {
		if a, _ = e.deps.Node.Guest(guest); a.Runs() && a.Primary.Host != e.deps.Config.Name {
			return a, true
		}
		if !throttle.Sleep(ctx, pollInterval) {
			return a, false
		}
	}
}

// canFailOver reports whether a replica would take over if p, which runs the guest, exited. mode is p's own reported
// mode, because this daemon may not have reached the cluster since it started, and a may be stale. A process that is
// about to go solo must not be killed either.
func canFailOver(a raftstate.Assignment, p raftstate.ProcessID, mode string) bool {
	return a.Desired == raftstate.DesiredRunning && a.Mode == raftstate.Protected && a.Primary == p && (health.CanFailOver(mode) || mode == health.Switching)
}

// recordPlannedExit keeps the failover or start that follows a process's exit from becoming an incident.
func (e *Evacuation) recordPlannedExit(p *process.Process) {
	e.deps.Records.Note(audit.Incident, p.Guest, 0, incident.Detail{Mark: incident.MarkShutdown, Process: p.ProcessID.String()}.Map())
}

func (e *Evacuation) outcome(guest string, term raftstate.Term, what string) {
	e.mu.Lock()
	e.outcomes[guest] = what
	e.mu.Unlock()
	e.deps.Log.Info("end of a guest on this host", zap.String("guest", guest), zap.String("what", what))
	e.deps.Records.Note(audit.RoleChange, guest, term, map[string]any{"what": "the host shuts down: " + what})
}

// moveOut moves a guest to its replica. It waits while the replica is synchronizing, and while the replica's daemon
// restarts.
func (e *Evacuation) moveOut(ctx context.Context, guest string) error {
	for {
		a, exists := e.deps.Node.Guest(guest)
		if !exists || !e.deps.Node.Current() {
			return errors.New("this daemon has not reached the cluster since it started")
		}
		if a.Desired == raftstate.DesiredStopped {
			return errors.New("it is meant to stop")
		}
		if !a.Runs() || a.Primary.Host != e.deps.Config.Name {
			return nil
		}
		why := e.MoveBlocker(ctx, a, e.purpose())
		if why == "" {
			return e.moveGuest(ctx, a)
		}
		soon := a.Mode == raftstate.Protected && e.deps.Quarantine.Ineligible(a, a.Replica.Host, e.purpose()) == "" && !e.isShuttingDown(a.Replica.Host) || a.Mode == raftstate.Solo && e.replicaSyncing(ctx, a)
		if !soon || !throttle.Sleep(ctx, shutdownPollInterval) {
			return errors.New(why)
		}
	}
}

// replicaSyncing reports whether the guest's replica is synchronizing, and another of its hosts could take the guest.
func (e *Evacuation) replicaSyncing(ctx context.Context, a raftstate.Assignment) bool {
	p := e.deps.Supervisors.Supervisor(a.Guest).Process(a.Primary)
	if p == nil {
		return false
	}
	_, s, _ := p.LastReport()
	return s.Mode == "syncing" && slices.ContainsFunc(a.Spec.Hosts, func(h string) bool {
		if h == e.deps.Config.Name {
			return false
		}
		p := e.Place(ctx, a, h)
		return p.Ineligible(e.purpose()) == ""
	})
}

// awaitDependents waits for the guests that start after this one to stop, if their hosts are shutting down.
func (e *Evacuation) awaitDependents(guest string) {
	for {
		waits := ""
		for _, a := range e.deps.Node.Guests() {
			if slices.Contains(a.Spec.StartAfter, guest) && a.Runs() && !a.IsGone(a.Primary) && e.isShuttingDown(a.Primary.Host) {
				waits = a.Guest
				break
			}
		}
		if waits == "" {
			return
		}
		e.deps.Supervisors.Supervisor(guest).SetNote(fmt.Sprintf("%s is shutting down; this guest waits for %s, which started after it, to stop", e.deps.Config.Name, waits))
		if !throttle.Sleep(e.deps.Tasks.Context(), remotePollInterval) {
			return
		}
	}
}

// isShuttingDown reports whether a host is shutting down and still handling its guests. It is false for a host that
// does not respond.
func (e *Evacuation) isShuttingDown(host string) bool {
	if host == e.deps.Config.Name {
		return e.deps.Supervisors.ShuttingDown()
	}
	info, err := e.ask(e.deps.Tasks.Context(), host)
	return err == nil && info.ShuttingDown
}

// othersShuttingDown reports whether guests still run on another host that is shutting down.
func (e *Evacuation) othersShuttingDown() bool {
	asked := map[string]bool{}
	for _, a := range e.deps.Node.Guests() {
		host := a.Primary.Host
		if !a.Runs() || a.IsGone(a.Primary) || host == e.deps.Config.Name || asked[host] {
			continue
		}
		asked[host] = true
		if e.isShuttingDown(host) {
			return true
		}
	}
	return false
}
