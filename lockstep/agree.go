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

// aheadBytes limits how far the output of the replica's run may be ahead of the guest's.
const aheadBytes = 8 << 20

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
	answers  answers

	// State of the current epoch.
	stream  *stream // stream whose replica was asked to run from the previous epoch; nil if none
	common  raftstate.Epoch
	over    bool // the comparison has ended
	crossed bool // each side has sent a frame that the other has not, and guestIdle has not checked yet
	words   *netcompare.Agreement
	matched int           // held frames that the run has matched, during a trial
	begun   time.Duration // when the replica acknowledged the common epoch; 0 if not yet

	late  *time.Timer
	armed bool
}

// assigned applies the guest's configured output mode.
func (a *agreement) assigned(spec raftstate.Spec) {
	if spec.Mode == a.wanted {
		return
	}
	if a.wanted = spec.Mode; !a.wanted.Runs() {
		a.governor, a.answers = governor.Governor{}, answers{}
	}
	a.allow(a.e.cfg.Now())
}

// whyNot returns the reason why the replica can't run the guest, or "" if it can.
func (a *agreement) whyNot() string {
	s, peer := a.e.peer.live(), a.e.peer.calls.Peer()
	switch {
	case s == nil || s.fill != nil || a.e.core.Assignment().Mode != raftstate.Protected || peer.ProcessID != s.processID:
		return "the guest has no replica just now"
	case a.e.core.Mirrored():
		return "the replica holds only the disks"
	case peer.Crowded:
		return peer.ProcessID.Host + " needs its CPUs for its own guests"
	case !peer.Runs:
		return "the replica's process on " + peer.ProcessID.Host + " is of an older release"
	}
	return ""
}

// allow reports to the governor whether the replica can run.
func (a *agreement) allow(now time.Duration) {
	if a.wanted.Runs() {
		why := a.whyNot()
		if a.e.peer.calls.Peer().Crowded { // back off, because the run itself may have caused the CPU shortage
			a.governor.Failed(why, now)
		}
		a.governor.Allow(why, a.wanted == raftstate.AlwaysLockstep, now)
	}
	a.follow()
}

// tick is called once per Engine tick.
func (a *agreement) tick(now time.Duration) {
	if !a.wanted.Runs() {
		return
	}
	a.allow(now)
	if now-a.decided >= a.e.cfg.DecideEvery {
		a.decided = now
		a.governor.Decide(now)
		a.follow()
	}
}

// follow applies the governor's decision. A run starts and stops at an epoch boundary.
func (a *agreement) follow() {
	now := a.governor.State()
	if now == a.state {
		return
	}
	a.state = now
	a.end()
	a.e.epochs.End()
	a.e.kick()
	f := a.governor.Figures()
	a.e.later = append(a.e.later, a.e.cfg.Host.Changed, func() {
		a.e.log.Info("the replication mode changed", zap.String("by", string(now)), zap.String("why", f.Why), zap.String("differed", f.Differed))
	})
}

// sealed records an epoch that was captured for s, and reports whether the replica should run from it.
func (a *agreement) sealed(number raftstate.Epoch, s *stream, final bool) (run bool) {
	a.stream = nil
	if !a.wanted.Runs() {
		return false
	}
	a.answers.seal(number)
	if final || a.state == governor.Checkpoints || a.whyNot() != "" {
		return false
	}
	if a.words == nil {
		a.words = netcompare.NewAgreement(aheadBytes)
	}
	a.words.Reset()
	a.stream, a.common, a.over, a.crossed, a.matched, a.begun = s, number, false, false, 0, 0
	return true
}

// compares reports whether frames of the current epoch wait for a match from the run.
func (a *agreement) compares() bool { return a.stream != nil && a.stream.up && !a.over }

// held records a frame that was put in the outbox, and reports whether it waits for the run rather than for its epoch's
// acknowledgement.
func (a *agreement) held(frame []byte, now time.Duration) bool {
	if !a.wanted.Runs() {
		return false
	}
	a.answers.hold(len(a.e.out.Unsealed()), netcompare.Answers(frame), now)
	if !a.compares() {
		return false
	}
	a.match(now)
	return true
}

// acked handles the acknowledgement of an epoch. If it is the common epoch, the run starts at about this time.
func (a *agreement) acked(epoch raftstate.Epoch, now time.Duration) {
	if a.compares() && epoch == a.common {
		a.begun = now
		a.match(now)
	}
}

// released records that the output of all epochs through upTo was released.
func (a *agreement) released(upTo raftstate.Epoch) {
	if a.wanted.Runs() {
		now := a.e.cfg.Now()
		n, waited := a.answers.release(upTo, now)
		a.governor.Left(n, waited, now)
		a.follow()
	}
}

// said handles frames that the run has sent.
func (a *agreement) said(s *stream, m *checkpoint.Said) {
	if !a.compares() || s != a.stream {
		return
	}
	for _, f := range m.Frames {
		if f.Epoch == a.common {
			a.words.Hear(f.NIC, f.Data)
		}
	}
	a.match(a.e.cfg.Now())
}

// halted handles the end of a run.
func (a *agreement) halted(s *stream, m *checkpoint.Halted) {
	if m.Failed {
		a.governor.Failed("the replica can't run: "+textfmt.Short(m.Why, whyMax), a.e.cfg.Now())
		a.e.epochs.End() // until the next checkpoint, the replica may have no state to take over from
	}
	if s == a.stream && m.Common == a.common {
		a.end()
	}
	a.follow()
	a.e.kick()
}

// whyMax limits the stored length of a replica's failure reason, in bytes.
const whyMax = 200

// match releases the held frames that the run has also sent, in the order in which the guest sent them.
func (a *agreement) match(now time.Duration) {
	if a.begun == 0 {
		return
	}
	defer a.follow()
	held, n := a.e.out.Unsealed(), a.matched
	var differs *netcompare.Verdict
	for said := true; said && n < len(held); {
		if said, differs = a.words.Match(held[n].NIC, held[n].Data); said {
			n++
		}
	}
	trial, answers := a.state == governor.Trial, a.answers.among(a.matched, n)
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
		a.governor.Left(answers, a.answers.agree(n, now), now)
	}
	for range answers {
		a.governor.Agreed(now)
	}
	a.crossed = n < len(held) && a.words.Ahead()
	defer a.e.watchIdle()
	switch {
	case differs != nil:
		a.governor.Differed(differs.String(), now)
		a.end()
	case trial && n > 0 && n == len(held):
		a.end()
	case n < len(held) && !a.armed:
		a.armed = true
		callAfter(&a.late, a.due()-now, a.lateOver)
	}
}

func (a *agreement) awaitsIdle() bool { return a.crossed && a.compares() }

// guestIdle ends the comparison if the run has answered a client that the guest has not. The two have then granted a
// lock to different clients, for example, and waiting for the run would stall all replies.
func (a *agreement) guestIdle() {
	if !a.awaitsIdle() {
		return
	}
	a.crossed = false
	if differs := a.words.Surplus(a.e.out.Unsealed()[a.matched:]); differs != nil {
		a.governor.Differed(differs.String(), a.e.cfg.Now())
		a.end()
		a.follow()
	}
}

// due returns the deadline for the run to match the first unmatched frame.
func (a *agreement) due() time.Duration {
	return max(a.answers.since(a.matched), a.begun) + a.governor.Patience()
}

// lateOver checks whether a frame has waited too long. The timer is not reset for each frame, because most frames have
// left by the time it fires.
func (a *agreement) lateOver() {
	a.e.mu.Lock()
	defer a.e.unlock()
	held, now := a.e.out.Unsealed(), a.e.cfg.Now()
	a.armed = false
	switch {
	case !a.compares() || a.begun == 0 || a.matched >= len(held):
	case now < a.due():
		a.armed = true
		a.late.Reset(a.due() - now)
	default:
		f := held[a.matched]
		a.governor.Late(netcompare.Unsaid(f.NIC, f.Data).String(), now)
		a.end()
		a.follow()
	}
}

// end stops comparing for the current epoch. Any held output then ends the epoch, as it does without lockstep.
func (a *agreement) end() {
	if a.stream == nil || a.over {
		return
	}
	if a.over = true; len(a.e.out.Unsealed()) > 0 {
		a.e.urge(epochs.AtOnce, a.e.cfg.Now())
		a.e.kick()
	}
}

// forget resets the comparison when no output is held any more.
func (a *agreement) forget() { a.stream, a.answers = nil, answers{} }

// status returns nil for a guest whose mode does not allow lockstep.
func (a *agreement) status() *ipc.Lockstep {
	if !a.wanted.Runs() {
		return nil
	}
	f := a.governor.Figures()
	us := func(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1e3 }
	return &ipc.Lockstep{
		State: string(f.State), Why: f.Why, Differed: f.Differed, CheckpointUs: us(f.Checkpoint), WaitUs: us(f.Wait), SavedSeconds: f.Saved.Seconds(),
		Agreed: f.Agreed, Differences: f.Differences, Late: f.Late,
	}
}
