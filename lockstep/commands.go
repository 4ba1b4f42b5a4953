package lockstep

import (
	"context"
	"net"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/epochs"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
)

// lockAndStep is step for callers that don't hold e.mu.
func (e *Engine) lockAndStep(ev primaryfsm.Event) {
	e.mu.Lock()
	e.step(ev)
	e.unlock()
}

// Assigned delivers an assignment that this host's Raft log has applied.
func (e *Engine) Assigned(a raftstate.Assignment) {
	e.mu.Lock()
	defer e.unlock()
	if a.Term >= e.core.Term() {
		e.peer.lag.configure(a.Spec)
		e.agree.assigned(a.Spec)
	}
	e.step(primaryfsm.Assigned{Assignment: a})
	e.memory.decide(e.cfg.Now())
}

// Answered delivers the outcome of a proposal.
func (e *Engine) Answered(a ipc.Answer) {
	e.lockAndStep(primaryfsm.Answered{ID: a.ID, Verdict: a.Verdict})
}

// LinkUp reports that the daemon is reachable again. Pending proposals are retried immediately.
func (e *Engine) LinkUp() { e.lockAndStep(primaryfsm.Retry{}) }

// ReportTerm delivers a term reported by any authenticated source.
func (e *Engine) ReportTerm(t raftstate.Term) { e.lockAndStep(primaryfsm.TermReported{Term: t}) }

// MarkerDurable reports that the disk marker of term t is durable.
func (e *Engine) MarkerDurable(t raftstate.Term) {
	e.lockAndStep(primaryfsm.MarkerDurable{Term: t})
	e.announce() // output was blocked until now
}

// Fault reports that this host can no longer run the guest correctly.
func (e *Engine) Fault(cause raftstate.Cause, why string) {
	e.lockAndStep(primaryfsm.Faulty{Why: why, Cause: cause})
}

// PowerOff reports that the guest has powered off, or must stop for another reason.
func (e *Engine) PowerOff(cause raftstate.Cause, why string) {
	e.lockAndStep(primaryfsm.PoweredOff{Why: why, Cause: cause})
}

// EndEpoch ends the current epoch and waits until it has been captured. It returns immediately if no replica is
// connected or the guest is about to be handed over. It is for callers that write much of a paused guest's memory.
func (e *Engine) EndEpoch() {
	t := time.NewTicker(e.cfg.Heartbeat)
	defer t.Stop()
	e.mu.Lock()
	sealed, from := e.sealed, e.core.Captured()
	for {
		if e.peer.live() == nil || e.ending || e.epochs.Mode() != epochs.Run || e.core.Captured() > from {
			e.mu.Unlock()
			return
		}
		e.epochs.End()
		e.kick()
		e.unlock()
		select {
		case <-sealed:
		case <-t.C:
		case <-e.ctx.Done():
		}
		e.mu.Lock()
	}
}

// Kill stops the guest immediately, like a power cut.
func (e *Engine) Kill(why string) { e.lockAndStep(primaryfsm.Killed{Why: why}) }

// Preconnect opens a connection to the replica, which can use it as the new primary to reach this host after a
// switchover. Otherwise the guest's output would wait for a handshake. Without a stream there is nothing to switch to,
// and it returns nil.
func (e *Engine) Preconnect(ctx context.Context) (net.Conn, raftstate.ProcessID, error) {
	e.mu.Lock()
	s := e.peer.live()
	e.mu.Unlock()
	if s == nil {
		return nil, raftstate.ProcessID{}, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.ctx, cancel)() // don't delay the exit of the process
	return e.peer.dialer.Preconnect(ctx, s.link)
}

// RequestMemory replicates the guest's memory for the duration of the lease, regardless of its mode. A lease of 0
// withdraws the request.
func (e *Engine) RequestMemory(lease time.Duration) {
	e.mu.Lock()
	defer e.unlock()
	now := e.cfg.Now()
	e.memory.lease = now + lease
	e.memory.decide(now)
}

// mirrorLease is how long a guest stays mirrored for a restart if the daemon dies.
const mirrorLease = 20 * time.Second

// PrepareRestart reports a pending restart for the duration of the lease; 0 withdraws it. As long as the call is
// repeated, the guest stays mirrored, which overrides RequestMemory.
func (e *Engine) PrepareRestart(lease time.Duration) {
	e.mu.Lock()
	defer e.unlock()
	now := e.cfg.Now()
	e.memory.restart, e.memory.mirror = now+lease, now+min(lease, mirrorLease)
	e.memory.decide(now)
}

// Switchover requests that primary and replica exchange roles. Without a prior RequestMemory, as from a 0.4.0 daemon,
// the request waits until a mirrored guest's memory has been copied.
func (e *Engine) Switchover() {
	e.mu.Lock()
	defer e.unlock()
	if !e.core.Mirrored() || !e.memory.requested(e.cfg.Now()) { // otherwise the daemon repeats it after the copy
		e.step(primaryfsm.SwitchoverRequested{})
	}
}

// SetPeer sets the intended replica and its address. A zero ProcessID means that there is none.
func (e *Engine) SetPeer(p ipc.Peer) {
	e.mu.Lock()
	defer e.unlock()
	if e.peer.setPeer(p) {
		e.deferred = append(e.deferred, e.cfg.Host.Changed)
	}
}
