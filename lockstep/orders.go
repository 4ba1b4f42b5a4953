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

// feed is step for everybody outside.
func (e *Engine) feed(ev primaryfsm.Event) {
	e.mu.Lock()
	e.step(ev)
	e.unlock()
}

// Assigned brings an assignment that the host's own Raft log has applied.
func (e *Engine) Assigned(a raftstate.Assignment) {
	e.mu.Lock()
	defer e.unlock()
	if a.Term >= e.core.Term() {
		e.peer.slow.bear(a.Spec)
		e.agree.assigned(a.Spec)
	}
	e.step(primaryfsm.Assigned{Assignment: a})
	e.memory.decide(e.cfg.Now())
}

// Answered brings what became of a proposal.
func (e *Engine) Answered(a ipc.Answer) { e.feed(primaryfsm.Answered{ID: a.ID, Verdict: a.Verdict}) }

// LinkUp says that the daemon can be reached again: open questions are put again at once.
func (e *Engine) LinkUp() { e.feed(primaryfsm.Retry{}) }

// Word is an authenticated word of a term, from wherever.
func (e *Engine) Word(t raftstate.Term) { e.feed(primaryfsm.Word{Term: t}) }

// MarkerDurable says that the disk marker of the term survives a power cut.
func (e *Engine) MarkerDurable(t raftstate.Term) {
	e.feed(primaryfsm.MarkerDurable{Term: t})
	e.announce() // nothing might leave before
}

// Fault says that this host can't run the guest correctly any more.
func (e *Engine) Fault(cause raftstate.Cause, why string) {
	e.feed(primaryfsm.Faulty{Why: why, Cause: cause})
}

// PowerOff says that the guest has switched itself off, or is to run no more for another reason.
func (e *Engine) PowerOff(cause raftstate.Cause, why string) {
	e.feed(primaryfsm.PoweredOff{Why: why, Cause: cause})
}

// EndEpoch ends the running epoch and returns once it has been captured. Where no replica follows the guest,
// or it is about to be handed over, there is nothing to wait for. It is for somebody who writes much of the
// memory of a guest that stands still.
func (e *Engine) EndEpoch() {
	t := time.NewTicker(e.cfg.Heartbeat)
	defer t.Stop()
	e.mu.Lock()
	sealed, from := e.sealed, e.core.Captured()
	for {
		if e.peer.live() == nil || e.over || e.epochs.Ordered() != epochs.Run || e.core.Captured() > from {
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

// Kill stops the guest at once, as if its plug were pulled.
func (e *Engine) Kill(why string) { e.feed(primaryfsm.Killed{Why: why}) }

// CallAhead makes a connection to the replica over which its new primary can call this host after a switchover. A handshake takes a while, and
// the guest's output would wait for it. Without a stream there is nothing to switch to, and it returns nil.
func (e *Engine) CallAhead(ctx context.Context) (net.Conn, raftstate.ProcessID, error) {
	e.mu.Lock()
	s := e.peer.live()
	e.mu.Unlock()
	if s == nil {
		return nil, raftstate.ProcessID{}, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.ctx, cancel)() // a process that ends does not wait for it
	return e.peer.calls.Ahead(ctx, s.link)
}

// RequestMemory has the guest's memory replicated for the time of a lease, whatever its mode. 0 withdraws the request.
func (e *Engine) RequestMemory(lease time.Duration) {
	e.mu.Lock()
	defer e.unlock()
	now := e.cfg.Now()
	e.memory.lease = now + lease
	e.memory.decide(now)
}

// mirrorLease is how long a guest stays mirrored for a restart whose daemon has died.
const mirrorLease = 20 * time.Second

// PrepareRestart reports a pending restart for the time of a lease; 0 withdraws it. While it is repeated, the guest stays mirrored, even against
// RequestMemory.
func (e *Engine) PrepareRestart(lease time.Duration) {
	e.mu.Lock()
	defer e.unlock()
	now := e.cfg.Now()
	e.memory.restart, e.memory.mirror = now+lease, now+min(lease, mirrorLease)
	e.memory.decide(now)
}

// Switchover asks for the roles to be exchanged. Without RequestMemory, as from a daemon of 0.4.0, the order waits for a mirrored guest's memory.
func (e *Engine) Switchover() {
	e.mu.Lock()
	defer e.unlock()
	if !e.core.Mirrored() || !e.memory.requested(e.cfg.Now()) { // otherwise the daemon repeats it after the copy
		e.step(primaryfsm.SwitchoverOrdered{})
	}
}

// SetPeer says where the would-be replica listens; a zero ProcessID: there is none.
func (e *Engine) SetPeer(p ipc.Peer) {
	e.mu.Lock()
	defer e.unlock()
	if e.peer.setPeer(p) {
		e.later = append(e.later, e.cfg.Host.Changed)
	}
}
