package roles

import (
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/incident/evidence"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
	"github.com/pollux-ha/pollux/replica"
)

// evidenceDelay is the delay before a failover's record is written, and the retry interval while the guest has sent no
// frame. The delay keeps the record from competing for the disk with the disk marker, for which the guest's output
// waits.
const evidenceDelay = 100 * time.Millisecond

// failoverRecord is a failover record that has not been written yet.
type failoverRecord struct {
	evidence.Survivor
	engine *lockstep.Engine
	times  failoverTimes
	timer  *time.Timer
}

// prepareEvidence prepares the record of the failover or switchover that brought the guest here.
func (r *Roles) prepareEvidence(a raftstate.Assignment, i *replica.Image) {
	_, acked, _ := r.side.State()
	r.mu.Lock()
	defer r.mu.Unlock()
	t := &failoverRecord{engine: r.engine, times: r.failover, Survivor: evidence.Survivor{
		Process: r.cfg.Self.String(), Term: a.Term, Mode: a.Mode, Cause: r.failover.proposal.Reason,
		From: r.previous.Primary.String(), FromPrimaryTerm: r.previous.PrimaryTerm, FromTerm: r.previous.Term,
		Acked: acked, Epoch: i.Epoch, Digest: fmt.Sprintf("%x", i.Digest), Resent: len(i.Resend), Injected: len(i.Received), Ran: i.Ran,
		Restarted: a.Restarts(),
	}}
	if a.Mode == raftstate.Protected { // a switchover, not a promotion: the guest has been paused since its final epoch
		t.times.lastReceived, t.times.proposedAt = 0, i.Arrived
	}
	r.pendingEvidence = t
	t.timer = time.AfterFunc(evidenceDelay, func() { r.writeEvidence(false) })
}

// writeEvidence writes the pending record, if any. Unless force is set, it postpones that until the guest's first frame
// has left or evidence.FrameWait has passed.
func (r *Roles) writeEvidence(force bool) {
	r.mu.Lock()
	t := r.pendingEvidence
	if t == nil {
		r.mu.Unlock()
		return
	}
	first := t.engine.FirstFrame()
	if first == 0 && !force && r.cfg.Clock()-t.times.activatedAt < evidence.FrameWait {
		t.timer.Reset(evidenceDelay)
		r.mu.Unlock()
		return
	}
	t.timer.Stop()
	r.pendingEvidence = nil
	r.mu.Unlock()
	for name, to := range map[string]**int64{"detect": &t.DetectUS, "decide": &t.DecideUS, "activate": &t.ActivateUS, "announce": &t.AnnounceUS} {
		if d, measured := t.times.phases(first)[name]; measured {
			*to = new(d.Microseconds())
		}
	}
	r.cfg.Events.Note(audit.Evidence, t.Detail())
}

// logAccount logs what this process released as the primary, unless the guest merely stopped.
func (r *Roles) logAccount(a lockstep.Account) {
	r.writeEvidence(true)
	if a.Outcome == primaryfsm.Stopped {
		return
	}
	record := evidence.Loser{
		Process: r.cfg.Self.String(), PrimaryTerm: a.PrimaryTerm, Reason: a.Why, Captured: a.Captured, Acked: a.Acked, Released: a.Released, Agreed: a.Agreed, Dropped: a.Dropped,
	}
	if a.Outcome == primaryfsm.Lost {
		stall, ago := r.monitor.snapshot().LastStall(r.cfg.Clock())
		if record.StallMS = new(stall.Milliseconds()); stall > 0 {
			record.StallEnded = time.Now().Add(-ago).UTC()
		}
	}
	r.cfg.Events.Note(audit.Evidence, record.Detail())
}
