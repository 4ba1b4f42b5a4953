package evacuation

import (
	"cmp"
	"errors"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/failover/switchover"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

const shuttingDown = "the guest is already shutting down"

// restart presses the power button once the guest is mirrored and will stay so.
func (s *Switchover) restart(a raftstate.Assignment) error {
	s.lease(ipc.CommandRestart, restartLease)
	s.progress(0, 0, "preparing to restart it on "+a.Replica.Host)
	if first := !s.prepared; first || !a.Mirrored { // a change of mode may be in flight
		s.prepared = true
		return nil
	}
	if err := s.commit(shuttingDown); err != nil {
		return err
	}
	s.e.deps.Records.Note(audit.RoleChange, a.Guest, a.Term, map[string]any{"what": "the guest shuts down to restart on its mirror", "to": a.Replica.Host, "reason": s.reason()})
	s.sup.HandOver(supervisor.Handover{From: a.Primary, To: a.Replica, Why: s.reason(), Fault: s.request.Fault, Fit: func() bool {
		return s.e.MoveBlocker(s.e.deps.Tasks.Context(), a, s.request.Purpose) == ""
	}})
	return s.followShutdown(a)
}

func (s *Switchover) reason() string { return cmp.Or(s.request.Why, "an operator requested it") }

// followShutdown keeps the guest mirrored until it is off. A task that did not request the restart only waits.
func (s *Switchover) followShutdown(a raftstate.Assignment) error {
	s.task.Commit(shuttingDown)
	s.progress(0, 0, "shutting it down to restart on "+a.Replica.Host)
	if s.prepared {
		s.lease(ipc.CommandRestart, restartLease)
	}
	if _, status, _ := s.process.LastReport(); status.Off == "" && s.sup.Forced() == "" && s.sup.Process(a.Primary) != nil {
		s.copying = time.Now() // the supervisor limits the guest's time
	} else if time.Since(s.copying) > switchLimit {
		return errors.New("the guest is off, and the cluster has not decided where it restarts: check the quorum")
	}
	return nil
}

// memoryLeft estimates the bytes that a mirrored guest's switchover still has to copy.
func memoryLeft(p *process.Process, s *ipc.Status) uint64 {
	used, _ := p.Usage() // zero if it has just exited
	if s.SyncTotal == 0 {
		return used.MemoryBytes
	}
	return min(used.MemoryBytes, s.SyncTotal-min(s.SyncDone, s.SyncTotal))
}

// Forecasts returns what a shutdown would do with each mirrored guest that runs here.
func (e *Evacuation) Forecasts() map[string]switchover.Forecast {
	all := map[string]switchover.Forecast{}
	for _, p := range e.deps.Supervisors.Processes() {
		if _, s, _ := p.LastReport(); s.Role == ipc.RolePrimary && s.Mode == ipc.ModeMirrored {
			all[p.Guest] = switchover.Forecast{Bytes: memoryLeft(p, &s), Within: e.deps.Config.Shutdown.Within.D()}
		}
	}
	return all
}

// restartOnMirror handles a mirrored guest that could not move live before its host shuts down. It returns the outcome,
// or "" if the guest is still here.
func (e *Evacuation) restartOnMirror(k *supervisor.Supervisor, p *process.Process) string {
	a, _ := e.deps.Node.Guest(k.Guest)
	if !losesMemory(a, p) || !e.deps.Node.Current() || e.MoveBlocker(e.deps.Tasks.Context(), a, e.purpose()) != "" {
		return ""
	}
	e.awaitDependents(k.Guest)
	if e.await(e.deps.Tasks.Context(), k.Guest, Request{Restart: true}) != nil { // its task has the error
		if now, _ := e.deps.Node.Guest(k.Guest); !now.Runs() || now.Primary.Host == e.deps.Config.Name {
			return ""
		}
	}
	if a, _ = e.deps.Node.Guest(k.Guest); !k.HandsOver(p.ProcessID) {
		return movedText(a)
	}
	return cmp.Or(k.Forced(), "it has shut down") + ", and restarts on " + a.Primary.Host
}

// losesMemory reports whether killing a guest's process would be a power cut to the guest, now or very soon.
func losesMemory(a raftstate.Assignment, p *process.Process) bool {
	return a.Mirrored || a.Spec.Mode == raftstate.Mirror && p.Supports(ipc.CommandMemory)
}

// movedText describes the outcome for a guest that no longer runs here.
func movedText(a raftstate.Assignment) string {
	switch {
	case !a.Runs():
		return "it has ended by itself"
	case a.Restarts():
		return "it restarts on " + a.Primary.Host
	}
	return "it goes on on " + a.Primary.Host
}
