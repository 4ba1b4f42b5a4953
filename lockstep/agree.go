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

// aheadBytes is how much the replica's run may have said ahead of the guest.
const aheadBytes = 8 << 20

// agreement is lockstep at the primary: it has the replica run the guest, compares the two, and lets frames leave that both have sent. All that goes wrong
// ends in a checkpoint. Of a guest that has checkpoints by order it keeps nothing.
//
// The Engine's mutex guards its fields, and is held in methods that don't take it.
type agreement struct {
	e        *Engine
	wanted   raftstate.OutputMode
	governor governor.Governor
	state    governor.State // of the governor, as it was followed last
	decided  time.Duration  // when it has decided last
	answers  answers

	// Of the running epoch.
	stream  *stream // whose replica was asked to run from the epoch before; nil: none was
	common  raftstate.Epoch
	over    bool // nothing more is compared
	crossed bool // each side has sent something that the other has not, and guestIdle has not examined that
	words   *netcompare.Agreement
	matched int           // held frames that the run has said, in a trial
	begun   time.Duration // when the replica has acknowledged the common state; 0: it has not yet

	late  *time.Timer
	armed bool
}

// assigned takes over what the guest's operator has said last.
func (a *agreement) assigned(spec raftstate.Spec) {
	if spec.Mode == a.wanted {
		return
	}
	if a.wanted = spec.Mode; !a.wanted.Runs() {
		a.governor, a.answers = governor.Governor{}, answers{}
	}
	a.allow(a.e.cfg.Now())
}

// whyNot says why the replica can't run; "": it can.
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

// allow tells the governor whether the replica can run.
func (a *agreement) allow(now time.Duration) {
	if a.wanted.Runs() {
		why := a.whyNot()
		if a.e.peer.calls.Peer().Crowded { // with a rest: it may be the run that has made it so
			a.governor.Failed(why, now)
		}
		a.governor.Allow(why, a.wanted == raftstate.AlwaysLockstep, now)
	}
	a.follow()
}

// tick is called once a pulse.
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

// follow does what the governor has decided. A run begins and ends with an epoch.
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

// sealed takes an epoch that has been captured for a stream, and reports whether the replica is to run from it.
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

// compares reports that frames of the running epoch wait for the run.
func (a *agreement) compares() bool { return a.stream != nil && a.stream.up && !a.over }

// held takes a frame that the outbox has been given, and reports whether it waits for the run rather than for its epoch.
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

// acked takes the replica's acknowledgement of an epoch. If that is the common state, the run begins about now.
func (a *agreement) acked(epoch raftstate.Epoch, now time.Duration) {
	if a.compares() && epoch == a.common {
		a.begun = now
		a.match(now)
	}
}

// released says that the output of epochs up to one has left.
func (a *agreement) released(upTo raftstate.Epoch) {
	if a.wanted.Runs() {
		now := a.e.cfg.Now()
		n, waited := a.answers.release(upTo, now)
		a.governor.Left(n, waited, now)
		a.follow()
	}
}

// said takes what the run has sent.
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

// halted takes the end of a run.
func (a *agreement) halted(s *stream, m *checkpoint.Halted) {
	if m.Failed {
		a.governor.Failed("the replica can't run: "+textfmt.Short(m.Why, whyMax), a.e.cfg.Now())
		a.e.epochs.End() // until then the replica may have nothing to take over with
	}
	if s == a.stream && m.Common == a.common {
		a.end()
	}
	a.follow()
	a.e.kick()
}

// whyMax bounds what is kept of a replica's reason, in bytes.
const whyMax = 200

// match lets those of the held frames leave that the run has said, in the order in which the guest has sent them.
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
		if len(a.e.out.Unsealed()) != left { // refused: they wait for their epoch, as all behind them do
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

// guestIdle ends the comparison if the run has answered a client that the guest has not. The two have then granted a lock to different
// clients, for example, and waiting for the run would stall all replies.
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

// due is when the run has had its time for the first frame that it has not said.
func (a *agreement) due() time.Duration {
	return max(a.answers.since(a.matched), a.begun) + a.governor.Patience()
}

// lateOver looks whether a frame has waited for too long. The timer is not moved for each frame: most are gone when it fires.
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

// end ends the comparison for the running epoch. What is held ends that epoch, as all output does without lockstep.
func (a *agreement) end() {
	if a.stream == nil || a.over {
		return
	}
	if a.over = true; len(a.e.out.Unsealed()) > 0 {
		a.e.urge(epochs.AtOnce, a.e.cfg.Now())
		a.e.kick()
	}
}

// forget says that nothing is held any more.
func (a *agreement) forget() { a.stream, a.answers = nil, answers{} }

// status is nil of a guest that has checkpoints by order.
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
