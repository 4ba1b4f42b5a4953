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

// When a host shuts down, no process of a guest may be left on it, because it would be killed. Protected guests go to their replicas. Others have
// their power button pressed: their replica's host shuts down as well, for example. Guests that started after others end before them. All stay
// wanted, and start again when the hosts are back.
//
// A host without guests waits for other hosts that shut down, because their guests may need its vote and its copy. Then it gives its replicas up
// while the network is still there. So the guests of hosts that stay go on alone at once.

const (
	endLook    = 100 * time.Millisecond
	endLookFar = 500 * time.Millisecond // at other hosts
	// takeoverTime is how long a replica may take to become the primary once its guest's process has been ended.
	takeoverTime = 30 * time.Second
)

// CheckShutDown says why there is nothing to end.
func (e *Evacuation) CheckShutDown() error {
	if e.p.Role != pki.RoleHost {
		return errdefs.ErrNoGuests
	}
	return nil
}

// ShutDown ends all that guests have on this host, because the machine is about to be switched off. This daemon starts none again. ShutDown
// returns when that is done or ctx ends, and says what has become of the guests that ran here. A second call joins the first.
func (e *Evacuation) ShutDown(ctx context.Context, operator string) (map[string]string, error) {
	if err := e.CheckShutDown(); err != nil {
		return nil, err
	}
	e.once.Do(func() {
		e.p.Supervisors.ShutDown()
		e.begun.Store(true)
		e.p.Log.Info("the host is shutting down: its guests move to their replicas, or stop", zap.String("operator", operator))
		detail := map[string]any{"what": "the host shuts down"}
		origin.Of(ctx).Tell(detail)
		e.p.Records.Add(audit.Event{Time: time.Now(), Kind: audit.Operator, Actor: cmp.Or(operator, "daemon"), Detail: detail})
		if !e.p.Tasks.Begin(func() {
			defer close(e.done)
			e.endGuests()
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

// endGuests returns when no process of a guest is left on this host, but for those that can't be ended: nobody could switch the host off else.
func (e *Evacuation) endGuests() {
	var wg sync.WaitGroup
	defer wg.Wait()
	var mu sync.Mutex
	under := map[string]bool{} // guests whose end is under way
	bye := false               // the replicas here are given up
	for throttle.Sleep(e.p.Tasks.Context(), endLook) {
		left, busy := false, false
		for _, k := range e.p.Supervisors.Supervisors() {
			p := k.Runner()
			if p != nil && p.Unkillable() {
				p = nil
			}
			left = left || slices.ContainsFunc(k.Processes(), func(p *process.Process) bool { return !p.Unkillable() })
			busy = busy || p != nil
			mu.Lock()
			begin := p != nil && !under[k.Guest]
			if begin {
				under[k.Guest] = true
			}
			mu.Unlock()
			if !begin {
				continue
			}
			wg.Go(func() {
				e.endGuest(k, p)
				mu.Lock()
				defer mu.Unlock()
				delete(under, k.Guest) // a replica here may still become the primary
			})
		}
		switch {
		case !left:
			return
		case !busy && !bye && !e.othersEnd():
			e.p.Log.Info("no guest is running here; stopping the replicas")
			bye = true
			e.p.Supervisors.GiveUpReplicas()
		}
	}
}

// endGuest gives the guest that runs in p to its replica, or has it shut down, and returns when p does not run it any more.
func (e *Evacuation) endGuest(k *supervisor.Supervisor, p *process.Process) {
	select {
	case <-p.Done(): // what has become of the guest is told, and the supervisor is about to forget the process
		return
	default:
	}
	within, cancel := context.WithTimeout(e.p.Tasks.Context(), e.p.Config.Shutdown.Within.D())
	defer cancel()
	err := e.moveOut(within, k.Guest)
	if err == nil {
		a, _ := e.p.Node.Guest(k.Guest)
		e.outcome(k.Guest, a.Term, moved(a))
		return
	}
	if result := e.restartOnMirror(k, p); result != "" {
		a, _ := e.p.Node.Guest(k.Guest)
		e.outcome(k.Guest, a.Term, fmt.Sprintf("%s: %v", result, err))
		for k.Runner() == p && !p.Unkillable() && throttle.Sleep(e.p.Tasks.Context(), look) { // or its fate would be told again
		}
		return
	}
	if a, ok := e.leaveToReplica(k.Guest, p); ok {
		e.outcome(k.Guest, a.Term, fmt.Sprintf("%s, which has taken it over: %v", moved(a), err))
		return
	}
	e.p.Log.Info("the guest shuts down with its host", zap.String("guest", k.Guest), zap.Error(err))
	e.awaitFollowers(k.Guest)
	e.notePlannedEnd(p)
	k.End()
	result := "it has shut down"
	for ended := false; !ended; {
		select {
		case <-p.Done():
			ended = true
		case <-e.p.Tasks.Context().Done():
			return
		case <-time.After(endLookFar):
			if ended = p.Unkillable(); ended {
				result = "its process can't be killed: it is blocked in the kernel, for example on an unresponsive disk"
			}
		}
	}
	a, _ := e.p.Node.Guest(k.Guest)
	if why := k.Forced(); why != "" && !p.Unkillable() {
		result = why
	}
	e.outcome(k.Guest, a.Term, fmt.Sprintf("%s. It could not go on elsewhere: %v", result, err))
}

// leaveToReplica ends a guest's process if the replica takes over then, as it would at a loss of power, and returns the guest's assignment after that. It
// is for a guest whose switchover has not come about in time: shut down, the guest would be off until its host is back.
func (e *Evacuation) leaveToReplica(guest string, p *process.Process) (a raftstate.Assignment, ok bool) {
	ctx, cancel := context.WithTimeout(e.p.Tasks.Context(), takeoverTime)
	defer cancel()
	a, _ = e.p.Node.Guest(guest)
	if _, s, _ := p.Said(); !mayTakeOver(a, p.ProcessID, s.Mode) || losesMemory(a, p) || e.Bars(ctx, a, e.purpose()) != "" {
		return a, false
	}
	e.p.Log.Warn("a guest's switchover takes too long; its replica takes over", zap.String("guest", guest))
	e.notePlannedEnd(p)
	p.Kill()
	for {
		if a, _ = e.p.Node.Guest(guest); a.Runs() && a.Primary.Host != e.p.Config.Name {
			return a, true
		}
		if !throttle.Sleep(ctx, look) {
			return a, false
		}
	}
}

// mayTakeOver says whether a guest has a replica for the case that p, which runs it, ends. mode is what p says of itself: this daemon may not have
// heard from the cluster since its start, and what it knows be long past. A process that is about to go on alone must not be ended either.
func mayTakeOver(a raftstate.Assignment, p raftstate.ProcessID, mode string) bool {
	return a.Desired == raftstate.DesiredRunning && a.Mode == raftstate.Protected && a.Primary == p && (health.CanFailOver(mode) || mode == health.Switching)
}

// notePlannedEnd keeps the failover or start that follows the end of a process from becoming an incident.
func (e *Evacuation) notePlannedEnd(p *process.Process) {
	e.p.Records.Note(audit.Incident, p.Guest, 0, incident.Detail{Mark: incident.MarkShutdown, Process: p.ProcessID.String()}.Map())
}

func (e *Evacuation) outcome(guest string, term raftstate.Term, what string) {
	e.mu.Lock()
	e.outcomes[guest] = what
	e.mu.Unlock()
	e.p.Log.Info("end of a guest on this host", zap.String("guest", guest), zap.String("what", what))
	e.p.Records.Note(audit.RoleChange, guest, term, map[string]any{"what": "the host shuts down: " + what})
}

// moveOut gives a guest to its replica. It waits while the replica is being filled, and while the daemon beside the replica is being restarted.
func (e *Evacuation) moveOut(ctx context.Context, guest string) error {
	for {
		a, exists := e.p.Node.Guest(guest)
		if !exists || !e.p.Node.Current() {
			return errors.New("this daemon has not reached the cluster since it started")
		}
		if a.Desired == raftstate.DesiredStopped {
			return errors.New("it is meant to stop")
		}
		if !a.Runs() || a.Primary.Host != e.p.Config.Name {
			return nil
		}
		why := e.Bars(ctx, a, e.purpose())
		if why == "" {
			return e.giveAway(ctx, a)
		}
		soon := a.Mode == raftstate.Protected && e.p.Quarantine.Bars(a, a.Replica.Host, e.purpose()) == "" && !e.ends(a.Replica.Host) || a.Mode == raftstate.Solo && e.isFilled(ctx, a)
		if !soon || !throttle.Sleep(ctx, endLook) {
			return errors.New(why)
		}
	}
}

// isFilled reports whether the guest's replica is being filled, on a host that stays.
func (e *Evacuation) isFilled(ctx context.Context, a raftstate.Assignment) bool {
	p := e.p.Supervisors.Supervisor(a.Guest).Process(a.Primary)
	if p == nil {
		return false
	}
	_, s, _ := p.Said()
	return s.Mode == "syncing" && slices.ContainsFunc(a.Spec.Hosts, func(h string) bool {
		if h == e.p.Config.Name {
			return false
		}
		p := e.Place(ctx, a, h)
		return p.Bars(e.purpose()) == ""
	})
}

// awaitFollowers waits until the guests have ended that have started after this one, as far as they end at all.
func (e *Evacuation) awaitFollowers(guest string) {
	for {
		waits := ""
		for _, a := range e.p.Node.Guests() {
			if slices.Contains(a.Spec.StartAfter, guest) && a.Runs() && !a.IsGone(a.Primary) && e.ends(a.Primary.Host) {
				waits = a.Guest
				break
			}
		}
		if waits == "" {
			return
		}
		e.p.Supervisors.Supervisor(guest).SetNote(fmt.Sprintf("%s is shutting down; this guest waits for %s, which started after it, to stop", e.p.Config.Name, waits))
		if !throttle.Sleep(e.p.Tasks.Context(), endLookFar) {
			return
		}
	}
}

// ends reports whether a host shuts down, and still sees to its guests. A host that does not answer does neither.
func (e *Evacuation) ends(host string) bool {
	if host == e.p.Config.Name {
		return e.p.Supervisors.ShutsDown()
	}
	says, err := e.ask(e.p.Tasks.Context(), host)
	return err == nil && says.Ending
}

// othersEnd reports whether guests still run on another host that shuts down.
func (e *Evacuation) othersEnd() bool {
	asked := map[string]bool{}
	for _, a := range e.p.Node.Guests() {
		host := a.Primary.Host
		if !a.Runs() || a.IsGone(a.Primary) || host == e.p.Config.Name || asked[host] {
			continue
		}
		asked[host] = true
		if e.ends(host) {
			return true
		}
	}
	return false
}
