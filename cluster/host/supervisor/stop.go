package supervisor

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	// pressEvery is how often the power button is pressed. A guest that still boots does not see it, and one that is shutting down
	// takes no notice of another press.
	pressEvery = 10 * time.Second
	// forceAfter is how long a process may take to stop after the order to stop at once.
	forceAfter = 2 * time.Second
	// undecided is how long the process of a guest that is off may wait for the cluster's word when its host shuts down. There may be
	// no majority any more, and the guest has written all that it wanted to.
	undecided = 10 * time.Second
	// updatesTake is the most that a host which shuts down waits for a Windows that is at work. Nobody may be there to pull the plug of one that spins.
	updatesTake = time.Hour
)

// stopping is how far the stop of a guest has come.
type stopping struct {
	began    time.Time     // when this host has begun with it
	pressed  time.Time     // when the power button was pressed last
	force    time.Time     // when an operator wants the guest stopped by force; zero: once its own time is over
	asked    bool          // the guest's agent was asked to shut it down
	killed   time.Time     // when the process was told to stop the guest at once
	off      time.Time     // since when the guest is off while its process waits for the cluster's word
	byForce  bool          // an operator wants it stopped by force now
	operator string        // who has said so
	extends  bool          // nobody has said how long the guest may take: it has longer while it is at work
	most     time.Duration // but no longer than this; 0: without end
	effort   effort
	unbooted time.Time // when the stop found the guest waiting to restart; zero: it did not
	told     bool      // people know that it has longer
}

// stopStep is the next thing to do to stop a guest.
type stopStep int

const (
	stopWaits   stopStep = iota
	stopPresses          // press the power button
	stopAsks             // ask the guest's agent: some guests ignore their button
	stopKills            // have the guest's process stop it at once
	stopInsists          // do without the process, which has not done that
)

// deadline is when the guest is stopped by force, if it may take so long.
func (s *stopping) deadline(allowed time.Duration) time.Time {
	if !s.force.IsZero() {
		return s.force
	}
	own := s.began.Add(allowed)
	longer := s.effort.atWork.Add(effortLasts)
	if last := s.began.Add(s.most); s.most > 0 && longer.After(last) {
		longer = last
	}
	if s.extends && longer.After(own) {
		return longer
	}
	return own
}

// overdue says that the guest's time is over, and that it has longer because it is at work.
func (s *stopping) overdue(now time.Time, allowed time.Duration) bool {
	return s.killed.IsZero() && s.force.IsZero() && !now.Before(s.began.Add(allowed)) && now.Before(s.deadline(allowed))
}

// next says what to do now, and counts on it being done.
func (s *stopping) next(now time.Time, allowed time.Duration) stopStep {
	if s.began.IsZero() {
		s.began = now
	}
	switch {
	case !s.killed.IsZero():
		if now.Sub(s.killed) > forceAfter {
			return stopInsists
		}
	case s.byForce || !now.Before(s.deadline(allowed)):
		s.killed = now
		return stopKills
	case !s.asked && !s.pressed.IsZero() && now.Sub(s.began) > s.deadline(allowed).Sub(s.began)/2:
		s.asked = true
		return stopAsks
	case s.pressed.IsZero() || now.Sub(s.pressed) >= pressEvery:
		s.pressed = now
		return stopPresses
	}
	return stopWaits
}

// forcedReason explains a stop that has come to stopKills.
func (s *stopping) forcedReason() string {
	waited := s.killed.Sub(s.began).Round(time.Second)
	if !s.unbooted.IsZero() {
		return "it was powered off while it waited to restart"
	}
	if s.byForce || s.pressed.IsZero() || waited == 0 {
		return "it was forced off on request"
	}
	return fmt.Sprintf("it was forced off: it had not shut down %v after its power button was pressed", waited)
}

// standby is the state on a host that is not the primary. It keeps a pending order, because it may become the primary.
func (s *stopping) standby(a raftstate.Assignment) stopping {
	if !a.Runs() || a.Desired != raftstate.DesiredStopped {
		return stopping{}
	}
	return stopping{force: s.force, byForce: s.byForce, operator: s.operator}
}

// unloggedStop returns the reason for a stop between two assignments that the guest's process does not log; "": there was none.
func unloggedStop(before, now raftstate.Assignment, forced string) string {
	switch {
	case !before.Runs() || now.Runs() || now.Restored.Term == now.Term:
		return ""
	case forced == "" && before.IsGone(before.Primary):
		return "its process had already exited"
	}
	return forced
}

// ending is a stop of which the guest has been told. An operator may order a start meanwhile, and the guest may switch itself off nevertheless.
type ending struct {
	processID raftstate.ProcessID
	until     time.Time // a guest that switches itself off later does so of its own accord
}

// stopGuest does what is next to stop the guest that runs in p.
func (k *Supervisor) stopGuest(ctx context.Context, a raftstate.Assignment, p *process.Process) {
	allowed := StopTime(k.host.Config, a)
	unattended := k.ends || k.HandsOver(p.ProcessID)
	if unattended {
		allowed = endTime(k.host.Config, a)
	}
	now := time.Now()
	first := k.stop.pressed.IsZero()
	k.stop.extends, k.stop.most = extension(k.host.Config, a.Spec, unattended)
	if k.stop.extends && k.stop.effort.due(now) {
		if processor, written, err := p.Work(); err == nil { // else it has just ended
			k.stop.effort.take(now, processor, written)
		}
	}
	step := k.stop.next(now, allowed)
	if overdue := k.stop.overdue(now, allowed); overdue != k.stop.told {
		k.stop.told = overdue
		k.tellOverdue(a, allowed, overdue)
	}
	k.mu.Lock()
	k.ending = ending{p.ProcessID, now.Add(max(k.stop.deadline(allowed).Sub(now), 0) + forceAfter)}
	k.mu.Unlock()
	switch step {
	case stopPresses:
		if first {
			k.log.Info("power button", zap.Time("forced_at", k.stop.deadline(allowed)))
			if k.ends {
				k.SetNote(fmt.Sprintf("the guest shuts down with its host: it has %v", allowed))
			}
		}
		p.Give(ipc.Order{Kind: ipc.OrderPowerButton, Again: !first})
	case stopAsks:
		k.askToShutDown(p)
	case stopKills:
		why := k.stop.forcedReason()
		k.setForced(why)
		k.host.Records.Add(audit.Event{
			Time: now, Kind: audit.Operator, Guest: k.Guest, Term: uint64(a.Term), Actor: cmp.Or(k.stop.operator, "daemon"),
			Detail: map[string]any{"what": "the guest is stopped by force", "reason": why},
		})
		p.Order(ipc.OrderKill)
	case stopInsists:
		// The process does not do it: say it for it, so that no replica takes over, and end the process as
		// soon as nobody can take it for a fault (dismiss).
		k.say(ctx, []raftstate.Command{{Kind: raftstate.Stop, Guest: a.Guest, Term: a.Term, By: p.ProcessID, Desired: k.afterStop(p.ProcessID), Operator: k.stop.operator, Reason: "stopped by force"}})
	}
	if k.ends {
		k.endUndecided(now, p)
	}
}

// tellOverdue tells people that a guest takes longer than usual, and that they may end that; or that it has no more time.
func (k *Supervisor) tellOverdue(a raftstate.Assignment, allowed time.Duration, overdue bool) {
	if !overdue {
		k.SetNote("")
		return
	}
	why := fmt.Sprintf("the guest has not shut down within %v, but is still using its vCPUs or writing to its disks, for example to install updates", allowed)
	k.SetNote(fmt.Sprintf("%s. It is not forced off meanwhile; `pollux guest stop %s --force` powers it off", why, textfmt.Shell(k.Guest)))
	k.host.Records.Note(audit.Operator, k.Guest, a.Term, map[string]any{"what": "the guest has more time to shut down", "reason": why})
}

// askToShutDown has the guest's agent shut it down, if there is one.
func (k *Supervisor) askToShutDown(p *process.Process) {
	if k.asks.Swap(true) {
		return
	}
	if !k.host.Tasks.Begin(func() {
		defer k.asks.Store(false)
		if _, err := p.Agent(k.host.Tasks.Context(), "shutdown", 0); err != nil {
			k.log.Info("the guest is slow to shut down, and its agent can't be reached", zap.Error(err))
			return
		}
		k.log.Info("the guest is slow to shut down, and its agent was asked to shut it down")
		k.host.Records.Note(audit.Operator, k.Guest, 0, map[string]any{"what": "the guest's agent is asked to shut it down, since half of its time is over"})
	}) {
		k.asks.Store(false)
	}
}

// endUndecided ends the process of a guest that is off though the cluster has not said so, when this host shuts down.
func (k *Supervisor) endUndecided(now time.Time, p *process.Process) {
	_, s, _ := p.Said()
	switch {
	case s.Off == "" && k.stop.killed.IsZero():
		k.stop.off = time.Time{}
	case k.stop.off.IsZero():
		k.stop.off = now
	case now.Sub(k.stop.off) > undecided:
		k.log.Warn("the guest is off, and there is no quorum to record it: terminating its process", zap.Stringer("process", p.ProcessID))
		p.Kill()
	}
}

// setForced notes that the guest was not given the time that it wanted, until it starts again.
func (k *Supervisor) setForced(why string) {
	k.mu.Lock()
	k.forced = why
	k.mu.Unlock()
}

// Forced returns why the guest was stopped by force; "": it was not, or has started since.
func (k *Supervisor) Forced() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.forced
}

// afterStop is what a guest is meant to do once its process has said that it has stopped; "": to stay off. Where an operator has ordered a
// start since the order to stop, the guest starts again; and so it does when it was stopped because its host shuts down.
func (k *Supervisor) afterStop(by raftstate.ProcessID) raftstate.Desired {
	restarts := k.restartsAfterStop(by)
	k.mu.Lock()
	defer k.mu.Unlock()
	a, _ := k.host.guest(k.Guest)
	if a.Desired == raftstate.DesiredRunning && (restarts || by == k.ending.processID && time.Now().Before(k.ending.until)) {
		return raftstate.DesiredRunning
	}
	return ""
}

// Runner is the process on this host that runs the guest, or has just done so; nil: there is none.
func (k *Supervisor) Runner() *process.Process {
	a, _ := k.host.guest(k.Guest)
	for _, p := range k.Processes() {
		if _, s, _ := p.Said(); a.Runs() && a.Primary == p.ProcessID || s.Role == ipc.RolePrimary {
			return p
		}
	}
	return nil
}

// endBlind ends the guest's processes on a host that shuts down although its daemon has not heard from the cluster since its start.
func (k *Supervisor) endBlind(ctx context.Context) {
	if !k.host.ending.Load() {
		return
	}
	a, exists := k.host.guest(k.Guest)
	runner := k.Runner()
	if runner != nil && k.ends {
		k.stopGuest(ctx, a, runner)
	}
	if !k.host.bye.Load() {
		return
	}
	var p reconcile.Steps
	for _, o := range k.Processes() {
		if o != runner {
			p.Abandon = append(p.Abandon, o.ProcessID)
		}
	}
	k.dismiss(p, k.Processes(), a, exists)
}

// StopTime is how long a guest may take from its power button until it is stopped by force, where an operator has ordered it to stop and
// has not said how long. One that is at work then has longer, if that is its host's default.
func StopTime(cfg *config.Config, a raftstate.Assignment) time.Duration {
	return ownTime(a, cfg.Timeouts.Stop)
}

// extension says whether a guest that is at work has more than its time, and how much in all; 0: as much as it takes. Windows installs its updates
// whenever it shuts down, also with its host, and may not boot after half of that.
func extension(cfg *config.Config, s raftstate.Spec, hostEnds bool) (extends bool, most time.Duration) {
	if hostEnds {
		return s.StopMS == 0 && cfg.Shutdown.StopExtends && s.CPU.HyperV, updatesTake
	}
	return s.StopMS == 0 && cfg.Timeouts.StopExtends, 0
}

// endTime is the same where this host shuts down.
func endTime(cfg *config.Config, a raftstate.Assignment) time.Duration {
	return ownTime(a, cfg.Shutdown.Stop)
}

// ownTime is the guest's own time to shut down, or else that of its host's configuration.
func ownTime(a raftstate.Assignment, configured config.Duration) time.Duration {
	if ms := a.Spec.StopMS; ms != 0 {
		return time.Duration(ms) * time.Millisecond
	}
	return configured.D()
}
