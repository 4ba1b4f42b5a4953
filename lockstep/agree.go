package lockstep

import (
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/lockstep/epochs"
	"github.com/pollux-ha/pollux/lockstep/governor"
	"github.com/pollux-ha/pollux/lockstep/netcompare"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
)

// maxRunLeadBytes limits how far the output of the replica's run may be ahead of the guest's.
const maxRunLeadBytes = 8 << 20

// agreement is the primary's side of lockstep mode. It has the replica run a second copy of the guest (the "run"),
// compares the output of both, and releases the frames that both have sent. Every failure falls back to a checkpoint.
// It keeps no state for a guest that is configured for checkpoints only.
//
// e.mu guards its fields, and must be held when calling methods that don't take it.
type agreement struct {
	e        *Engine
	wanted   raftstate.OutputMode
	governor governor.Governor
	state    governor.State // the governor's state as last applied by applyDecision
	decided  time.Duration  // time of the governor's last decision
	replies  replyWaits

	// State of the current epoch.
	stream  *stream // stream whose replica was asked to run from the previous epoch; nil if none
	common  raftstate.Epoch
	ended   bool // the comparison has ended
	crossed bool // each side has sent a frame that the other has not, and guestIdle has not checked yet
	matcher *netcompare.Agreement
	matched int           // held frames that the run has matched, during a trial
	begun   time.Duration // when the replica acknowledged the common epoch; 0 if not yet

	lateTimer *time.Timer
	armed     bool
}

// assigned applies the guest's configured output mode.
func (a *agreement) assigned(spec raftstate.Spec) {
	if spec.Mode == a.wanted {
		return
	}
	if a.wanted = spec.Mode; !a.wanted.RunsReplica() {
		a.governor, a.replies = governor.Governor{}, replyWaits{}
	}
	a.allow(a.e.cfg.Now())
}

// ineligibleReason returns the reason why the replica can't run the guest, or "" if it can.
func (a *agreement) ineligibleReason() string {
	s, peer := a.e.peer.live(), a.e.peer.dialer.Peer()
	switch {
	case s == nil || s.sync != nil || a.e.core.Assignment().Mode != raftstate.Protected || peer.ProcessID != s.processID:
		return "the guest has no replica just now"
	case a.e.core.Mirrored():
		return "the replica holds only the disks"
	case peer.CPUBusy:
		return peer.ProcessID.Host + " needs its CPUs for its own guests"
	case !peer.SupportsLockstep:
		return "the replica's process on " + peer.ProcessID.Host + " is of an older release"
	}
	return ""
}

// allow reports to the governor whether the replica can run.
func (a *agreement) allow(now time.Duration) {
	if a.wanted.RunsReplica() {
		why := a.ineligibleReason()
		if a.e.peer.dialer.Peer().CPUBusy { // back off, because the run itself may have caused the CPU shortage
			a.governor.Failed(why, now)
		}
		a.governor.Allow(why, a.wanted == raftstate.AlwaysLockstep, now)
	}
	a.applyDecision()
}

// tick is called once per Engine tick.
func (a *agreement) tick(now time.Duration) {
	if !a.wanted.RunsReplica() {
		return
	}
	a.allow(now)
	if now-a.decided >= a.e.cfg.DecideInterval {
		a.decided = now
		a.governor.Decide(now)
		a.applyDecision()
	}
}

// applyDecision applies the governor's decision. A run starts and stops at an epoch boundary.
func (a *agreement) applyDecision() {
	now := a.governor.State()
	if now == a.state {
		return
	}
	a.state = now
	a.end()
	a.e.epochs.End()
	a.e.kick()
	f := a.governor.Stats()
	a.e.deferred = append(a.e.deferred, a.e.cfg.Host.Changed, func() {
		a.e.log.Info("the replication mode changed", zap.String("by", string(now)), zap.String("why", f.Why), zap.String("differed", f.Differed))
	})
}

// sealed records an epoch that was captured for s, and reports whether the replica should run from it.
func (a *agreement) sealed(number raftstate.Epoch, s *stream, final bool) (run bool) {
	a.stream = nil
	if !a.wanted.RunsReplica() {
		return false
	}
	a.replies.seal(number)
	if final || a.state == governor.Checkpoints || a.ineligibleReason() != "" {
		return false
	}
	if a.matcher == nil {
		a.matcher = netcompare.NewAgreement(maxRunLeadBytes)
	}
	a.matcher.Reset()
	a.stream, a.common, a.ended, a.crossed, a.matched, a.begun = s, number, false, false, 0, 0
	return true
}

// comparing reports whether frames of the current epoch wait for a match from the run.
func (a *agreement) comparing() bool { return a.stream != nil && a.stream.up && !a.ended }

// held records a frame that was put in the outbox, and reports whether it waits for the run rather than for its epoch's
// acknowledgement.
func (a *agreement) held(frame []byte, now time.Duration) bool {
	if !a.wanted.RunsReplica() {
		return false
	}
	a.replies.hold(len(a.e.out.Unsealed()), netcompare.Answers(frame), now)
	if !a.comparing() {
		return false
	}
	a.match(now)
	return true
}

// acked handles the acknowledgement of an epoch. If it is the common epoch, the run starts at about this time.
func (a *agreement) acked(epoch raftstate.Epoch, now time.Duration) {
	if a.comparing() && epoch == a.common {
		a.begun = now
		a.match(now)
	}
}

// released records that the output of all epochs through upTo was released.
func (a *agreement) released(upTo raftstate.Epoch) {
	if a.wanted.RunsReplica() {
		now := a.e.cfg.Now()
		n, waited := a.replies.release(upTo, now)
		a.governor.Released(n, waited, now)
		a.applyDecision()
	}
}

// runSent handles frames that the run has sent.
func (a *agreement) runSent(s *stream, m *checkpoint.RunOutput) {
	if !a.comparing() || s != a.stream {
		return
	}
	for _, f := range m.Frames {
		if f.Epoch == a.common {
			a.matcher.AddCopyFrame(f.NIC, f.Data)
		}
	}
	a.match(a.e.cfg.Now())
}

// halted handles the end of a run.
func (a *agreement) halted(s *stream, m *checkpoint.Halted) {
	if m.Failed {
		a.governor.Failed("the replica can't run: "+textfmt.Short(m.Why, maxReasonBytes), a.e.cfg.Now())
		a.e.epochs.End() // until the next checkpoint, the replica may have no state to take over from
	}
	if s == a.stream && m.Common == a.common {
		a.end()
	}
	a.applyDecision()
	a.e.kick()
}

// maxReasonBytes limits the stored length of a replica's failure reason, in bytes.
const maxReasonBytes = 200

// match releases the held frames that the run has also sent, in the order in which the guest sent them.
func (a *agreement) match(now time.Duration) {
	if a.begun == 0 {
		return
	}
	defer a.applyDecision()
	held, n := a.e.out.Unsealed(), a.matched
	var differs *netcompare.Verdict
	for ok := true; ok && n < len(held); {
		if ok, differs = a.matcher.Match(held[n].NIC, held[n].Data); ok {
			n++
		}
	}
	trial, replies := a.state == governor.Trial, a.replies.countReplies(a.matched, n)
	switch {
	case trial:
		a.matched = n
	case n > 0:
		left := len(held) - n
		a.e.step(primaryfsm.Agreed{Stream: a.stream.id, Common: a.common, Frames: n})
		if len(a.e.out.Unsealed()) != left { // rejected: these frames and all later ones wait for their epoch
			a.end()
			return
		}
		a.governor.Released(replies, a.replies.agree(n, now), now)
	}
	for range replies {
		a.governor.Agreed(now)
	}
	a.crossed = n < len(held) && a.matcher.RunLeads()
	defer a.e.watchIdle()
	switch {
	case differs != nil:
		a.governor.Differed(differs.String(), now)
		a.end()
	case trial && n > 0 && n == len(held):
		a.end()
	case n < len(held) && !a.armed:
		a.armed = true
		callAfter(&a.lateTimer, a.deadline()-now, a.checkLate)
	}
}

func (a *agreement) awaitsIdle() bool { return a.crossed && a.comparing() }

// guestIdle ends the comparison if the run has answered a client that the guest has not. The two have then granted a
// lock to different clients, for example, and waiting for the run would stall all replies.
func (a *agreement) guestIdle() {
	if !a.awaitsIdle() {
		return
	}
	a.crossed = false
	if differs := a.matcher.Surplus(a.e.out.Unsealed()[a.matched:]); differs != nil {
		a.governor.Differed(differs.String(), a.e.cfg.Now())
		a.end()
		a.applyDecision()
	}
}

// deadline returns the deadline for the run to match the first unmatched frame.
func (a *agreement) deadline() time.Duration {
	return max(a.replies.since(a.matched), a.begun) + a.governor.CompareTimeout()
}

// checkLate checks whether a frame has waited too long. The timer is not reset for each frame, because most frames have
// left by the time it fires.
func (a *agreement) checkLate() {
	a.e.mu.Lock()
	defer a.e.unlock()
	held, now := a.e.out.Unsealed(), a.e.cfg.Now()
	a.armed = false
	switch {
	case !a.comparing() || a.begun == 0 || a.matched >= len(held):
	case now < a.deadline():
		a.armed = true
		a.lateTimer.Reset(a.deadline() - now)
	default:
		f := held[a.matched]
		a.governor.Late(netcompare.Unmatched(f.NIC, f.Data).String(), now)
		a.end()
		a.applyDecision()
	}
}

// end stops comparing for the current epoch. Any held output then ends the epoch, as it does without lockstep.
func (a *agreement) end() {
	if a.stream == nil || a.ended {
		return
	}
	if a.ended = true; len(a.e.out.Unsealed()) > 0 {
		a.e.demandWith(epochs.AtOnce, a.e.cfg.Now())
		a.e.kick()
	}
}

// reset resets the comparison when no output is held any more.
func (a *agreement) reset() { a.stream, a.replies = nil, replyWaits{} }

// status returns nil for a guest whose mode does not allow lockstep.
func (a *agreement) status() *ipc.Lockstep {
	if !a.wanted.RunsReplica() {
		return nil
	}
	f := a.governor.Stats()
	us := func(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1e3 }
	return &ipc.Lockstep{
		State: string(f.State), Why: f.Why, Differed: f.Differed, CheckpointUs: us(f.Checkpoint), WaitUs: us(f.Wait), SavedSeconds: f.Saved.Seconds(),
		Agreed: f.Agreed, Differences: f.Differences, Late: f.Late,
	}
}
