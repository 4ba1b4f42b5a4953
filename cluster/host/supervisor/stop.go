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
	// powerButtonInterval is how often the power button is pressed. A guest that is still booting misses a press, and
	// one that is shutting down ignores further ones.
	powerButtonInterval = 10 * time.Second
	// killTimeout is how long a process may take to stop the guest after ipc.CommandKill.
	killTimeout = 2 * time.Second
	// stopCommitTimeout is how long the process of a powered-off guest may wait for the cluster to commit the stop
	// while its host shuts down. There may be no quorum any more, and the guest has finished writing.
	stopCommitTimeout = 10 * time.Second
	// maxUpdateTime is the longest that a host that shuts down waits for an active Windows guest. No operator may be
	// there to force off one that spins.
	maxUpdateTime = time.Hour
)

// stopping is the progress of stopping a guest.
type stopping struct {
	began           time.Time     // when this host began the stop
	pressed         time.Time     // last press of the power button
	force           time.Time     // an operator's deadline for forcing the guest off; if zero, its own timeout applies
	asked           bool          // the guest agent was asked to shut down
	killed          time.Time     // when ipc.CommandKill was sent
	off             time.Time     // since when the guest has been off while its process waits for the commit
	byForce         bool          // an operator wants it forced off now
	operator        string        // who requested that
	extends         bool          // no explicit timeout is set, so the deadline extends while the guest is active
	limit           time.Duration // limit of the extended time; 0 for none
	activity        activity
	unbooted        time.Time // when the stop found the guest waiting to restart, or zero
	overdueReported bool      // the extension was reported to users
}

// stopStep is the next action in stopping a guest.
type stopStep int

const (
	stepWait        stopStep = iota
	stepPowerButton          // press the power button
	stepAskAgent             // ask the guest agent, because some guests ignore the button
	stepKill                 // make the process stop the guest at once
	stepProposeStop          // propose the Stop for a process that has failed to do so
)

// deadline returns when the guest is forced off, given its timeout.
func (s *stopping) deadline(allowed time.Duration) time.Time {
	if !s.force.IsZero() {
		return s.force
	}
	own := s.began.Add(allowed)
	longer := s.activity.lastActive.Add(activityGrace)
	if last := s.began.Add(s.limit); s.limit > 0 && longer.After(last) {
		longer = last
	}
	if s.extends && longer.After(own) {
		return longer
	}
	return own
}

// overdue reports whether the guest's timeout has expired, and it has more time only because it is active.
func (s *stopping) overdue(now time.Time, allowed time.Duration) bool {
	return s.killed.IsZero() && s.force.IsZero() && !now.Before(s.began.Add(allowed)) && now.Before(s.deadline(allowed))
}

// next returns the step to take now, and assumes that the caller takes it.
func (s *stopping) next(now time.Time, allowed time.Duration) stopStep {
	if s.began.IsZero() {
		s.began = now
	}
	switch {
	case !s.killed.IsZero():
		if now.Sub(s.killed) > killTimeout {
			return stepProposeStop
		}
	case s.byForce || !now.Before(s.deadline(allowed)):
		s.killed = now
		return stepKill
	case !s.asked && !s.pressed.IsZero() && now.Sub(s.began) > s.deadline(allowed).Sub(s.began)/2:
		s.asked = true
		return stepAskAgent
	case s.pressed.IsZero() || now.Sub(s.pressed) >= powerButtonInterval:
		s.pressed = now
		return stepPowerButton
	}
	return stepWait
}

// forcedReason explains a stop that has reached stepKill.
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

// standby returns the state for a host that is not the primary. It keeps a pending request, because the host may become
// the primary.
func (s *stopping) standby(a raftstate.Assignment) stopping {
	if !a.Runs() || a.Desired != raftstate.DesiredStopped {
		return stopping{}
	}
	return stopping{force: s.force, byForce: s.byForce, operator: s.operator}
}

// unloggedStop returns the reason for a stop between two assignments that the guest's process does not log, or "" if
// there was none.
func unloggedStop(before, now raftstate.Assignment, forced string) string {
	switch {
	case !before.Runs() || now.Runs() || now.Restored.Term == now.Term:
		return ""
	case forced == "" && before.IsGone(before.Primary):
		return "its process had already exited"
	}
	return forced
}

// pendingStop is a stop that has been signalled to the guest. An operator may request a start in the meantime, and the
// guest may still power off.
type pendingStop struct {
	processID raftstate.ProcessID
	until     time.Time // a later power-off counts as the guest's own
}

// stopGuest takes the next step to stop the guest that runs in p.
func (k *Supervisor) stopGuest(ctx context.Context, a raftstate.Assignment, p *process.Process) {
	allowed := StopTimeout(k.host.Config, a)
	unattended := k.hostShutdown || k.HandsOver(p.ProcessID)
	if unattended {
		allowed = hostShutdownTimeout(k.host.Config, a)
	}
	now := time.Now()
	first := k.stop.pressed.IsZero()
	k.stop.extends, k.stop.limit = extension(k.host.Config, a.Spec, unattended)
	if k.stop.extends && k.stop.activity.due(now) {
		if cpu, written, err := p.Work(); err == nil { // an error means that it has just exited
			k.stop.activity.sample(now, cpu, written)
		}
	}
	step := k.stop.next(now, allowed)
	if overdue := k.stop.overdue(now, allowed); overdue != k.stop.overdueReported {
		k.stop.overdueReported = overdue
		k.reportOverdue(a, allowed, overdue)
	}
	k.mu.Lock()
	k.pendingStop = pendingStop{p.ProcessID, now.Add(max(k.stop.deadline(allowed).Sub(now), 0) + killTimeout)}
	k.mu.Unlock()
	switch step {
	case stepPowerButton:
		if first {
			k.log.Info("power button", zap.Time("forced_at", k.stop.deadline(allowed)))
			if k.hostShutdown {
				k.SetNote(fmt.Sprintf("the guest shuts down with its host: it has %v", allowed))
			}
		}
		p.Send(ipc.Command{Kind: ipc.CommandPowerButton, Again: !first})
	case stepAskAgent:
		k.askToShutDown(p)
	case stepKill:
		why := k.stop.forcedReason()
		k.setForced(why)
		k.host.Records.Add(audit.Event{
			Time: now, Kind: audit.Operator, Guest: k.Guest, Term: uint64(a.Term), Actor: cmp.Or(k.stop.operator, "daemon"),
			Detail: map[string]any{"what": "the guest is stopped by force", "reason": why},
		})
		p.SendKind(ipc.CommandKill)
	case stepProposeStop:
		// The process has not complied. Propose the Stop on its behalf so that no replica takes over, and kill it once
		// that can't be mistaken for a fault (dismiss).
		k.proposeAll(ctx, []raftstate.Command{{Kind: raftstate.Stop, Guest: a.Guest, Term: a.Term, By: p.ProcessID, Desired: k.afterStop(p.ProcessID), Operator: k.stop.operator, Reason: "stopped by force"}})
	}
	if k.hostShutdown {
		k.killIfUncommitted(now, p)
	}
}

// reportOverdue notifies users that a guest is taking longer than its timeout, and how to force it off. It clears the
// note when the extension ends.
func (k *Supervisor) reportOverdue(a raftstate.Assignment, allowed time.Duration, overdue bool) {
	if !overdue {
		k.SetNote("")
		return
	}
	why := fmt.Sprintf("the guest has not shut down within %v, but is still using its vCPUs or writing to its disks, for example to install updates", allowed)
	k.SetNote(fmt.Sprintf("%s. It is not forced off meanwhile; `pollux guest stop %s --force` powers it off", why, textfmt.Shell(k.Guest)))
	k.host.Records.Note(audit.Operator, k.Guest, a.Term, map[string]any{"what": "the guest has more time to shut down", "reason": why})
}

// askToShutDown asks the guest agent, if there is one, to shut the guest down.
func (k *Supervisor) askToShutDown(p *process.Process) {
	if k.askingAgent.Swap(true) {
		return
	}
	if !k.host.Tasks.Go(func() {
		defer k.askingAgent.Store(false)
		if _, err := p.Agent(k.host.Tasks.Context(), "shutdown", 0); err != nil {
			k.log.Info("the guest is slow to shut down, and its agent can't be reached", zap.Error(err))
			return
		}
		k.log.Info("the guest is slow to shut down, and its agent was asked to shut it down")
		k.host.Records.Note(audit.Operator, k.Guest, 0, map[string]any{"what": "the guest's agent is asked to shut it down, since half of its time is over"})
	}) {
		k.askingAgent.Store(false)
	}
}

// killIfUncommitted is called while this host shuts down. It kills the process of a guest that has been off for
// stopCommitTimeout without a committed stop.
func (k *Supervisor) killIfUncommitted(now time.Time, p *process.Process) {
	_, s, _ := p.LastReport()
	switch {
	case s.Off == "" && k.stop.killed.IsZero():
		k.stop.off = time.Time{}
	case k.stop.off.IsZero():
		k.stop.off = now
	case now.Sub(k.stop.off) > stopCommitTimeout:
		k.log.Warn("the guest is off, and there is no quorum to record it: terminating its process", zap.Stringer("process", p.ProcessID))
		p.Kill()
	}
}

// setForced records why the guest was forced off. The reason is kept until it starts again.
func (k *Supervisor) setForced(why string) {
	k.mu.Lock()
	k.forced = why
	k.mu.Unlock()
}

// Forced returns why the guest was forced off, or "" if it was not or has started since.
func (k *Supervisor) Forced() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.forced
}

// afterStop returns the guest's desired state after its process has reported a stop, or "" to stay off. The guest
// starts again if an operator has requested a start since the stop request, or if it was stopped because its host shuts
// down.
func (k *Supervisor) afterStop(by raftstate.ProcessID) raftstate.Desired {
	restarts := k.restartsAfterStop(by)
	k.mu.Lock()
	defer k.mu.Unlock()
	a, _ := k.host.guest(k.Guest)
	if a.Desired == raftstate.DesiredRunning && (restarts || by == k.pendingStop.processID && time.Now().Before(k.pendingStop.until)) {
		return raftstate.DesiredRunning
	}
	return ""
}

// Runner returns the process on this host that runs the guest or has just done so, or nil.
func (k *Supervisor) Runner() *process.Process {
	a, _ := k.host.guest(k.Guest)
	for _, p := range k.Processes() {
		if _, s, _ := p.LastReport(); a.Runs() && a.Primary == p.ProcessID || s.Role == ipc.RolePrimary {
			return p
		}
	}
	return nil
}

// shutDownWithoutQuorum stops the guest's processes on a host that shuts down before its daemon has caught up with the
// cluster.
func (k *Supervisor) shutDownWithoutQuorum(ctx context.Context) {
	if !k.host.shuttingDown.Load() {
		return
	}
	a, exists := k.host.guest(k.Guest)
	runner := k.Runner()
	if runner != nil && k.hostShutdown {
		k.stopGuest(ctx, a, runner)
	}
	if !k.host.dropReplicas.Load() {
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

// StopTimeout returns the time from the power button to a forced stop, for an operator's stop without an explicit
// timeout. A guest that is still active then gets longer, if that is its host's default.
func StopTimeout(cfg *config.Config, a raftstate.Assignment) time.Duration {
	return guestTimeout(a, cfg.Timeouts.Stop)
}

// extension reports whether an active guest may exceed its timeout, and returns the total limit, or 0 for none. Windows
// installs updates on every shutdown, including one with its host, and may not boot if it is interrupted.
func extension(cfg *config.Config, s raftstate.Spec, hostShutdown bool) (extends bool, limit time.Duration) {
	if hostShutdown {
		return s.StopMS == 0 && cfg.Shutdown.StopExtends && s.CPU.HyperV, maxUpdateTime
	}
	return s.StopMS == 0 && cfg.Timeouts.StopExtends, 0
}

// hostShutdownTimeout is like StopTimeout, for a shutdown of this host.
func hostShutdownTimeout(cfg *config.Config, a raftstate.Assignment) time.Duration {
	return guestTimeout(a, cfg.Shutdown.Stop)
}

// guestTimeout returns the guest's own shutdown timeout, or the configured one if it has none.
func guestTimeout(a raftstate.Assignment, configured config.Duration) time.Duration {
	if ms := a.Spec.StopMS; ms != 0 {
		return time.Duration(ms) * time.Millisecond
	}
	return configured.D()
}
