package sim

import (
	"github.com/pollux-ha/pollux/lockstep/epochs"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
)

// epochLimits are lockstep's. No guest writes enough here to reach the page and byte limits.
var epochLimits = epochs.Limits{
	InFlight: inFlight, DemandInFlight: demandInFlight, DirtyBudget: 1 << 20, WriteBytes: 1 << 20, MaxEpoch: maxEpoch, Heartbeat: heartbeat,
}

// busyPages is what a guest dirties that does anything at all, as far as the age of its epochs goes.
const busyPages = 1000

func (e *engine) epochFacts() epochs.Facts {
	f := epochs.Facts{
		Ended: e.over, Gated: e.core.Gated(), Acked: e.core.Acked(), InFlight: len(e.inflight), Held: e.out.Waiting(), Compared: e.agree.asked,
	}
	switch s := e.stream; {
	case s == nil || !s.up:
		f.Replica = epochs.Absent
	case s.resync == nil:
		f.Replica = epochs.InSync
	case s.resync.left == 0:
		f.Replica = epochs.SyncPending
	default:
		f.Replica = epochs.Syncing
	}
	return f
}

// kick asks for a pause if something needs one.
func (e *engine) kick() {
	if !e.begun || !e.epochs.NeedsPause(e.epochFacts()) {
		return
	}
	e.p.after(e.w.small()/2, func() {
		if e.p.machine.running && !e.p.machine.stopped {
			e.pause()
		}
	})
}

func (e *engine) pause() {
	defer e.kick()
	if e.epochs.Paused(e.epochFacts()) {
		if s := e.stream; e.mirror.memory == disksOnly || !e.unreadable(s.resync != nil && s.resync.left <= 1) {
			e.seal(s)
		}
	}
	e.saveSuspendedState()
	e.epochs.Resumes(e.epochFacts())
}

// seal makes the running epoch a captured one.
func (e *engine) seal(s *stream) {
	n, epochMode, frames := e.core.Captured()+1, e.epochs.Mode(), e.out.seal(e.core.Captured()+1)
	isFinal, whole := epochMode == epochs.Finish || epochMode == epochs.HandOver, s.resync != nil
	if s.resync != nil {
		s.resync.left = max(0, s.resync.left-1)
	}
	complete, _ := e.epochs.Captured(e.epochFacts(), &epochs.Capture{
		Number: n, At: e.p.now(), Copied: whole && s.resync.left > 0, Sent: !whole || s.resync.left == 0, HasFrames: len(frames) > 0,
	})
	taken, holds := e.takeMemory(whole && complete)
	ep := &epoch{
		number: n, term: e.core.Term(), syncing: !complete, final: epochMode == epochs.HandOver,
		whole: whole && complete, base: e.captured, state: e.p.machine.state, frames: frames, captured: e.p.now(),
		pages: taken, holds: holds, run: e.wantsRun(isFinal), memory: e.mirror.memory,
	}
	e.captured = ep.state
	e.inflight = append(e.inflight, ep)
	if isFinal {
		e.final = final{epoch: n, state: ep.state}
	}
	if complete && s.resync != nil {
		e.image = held{processID: s.processID, whole: n}
		s.resync = nil
	}
	e.step(primaryfsm.Captured{Epoch: n, Complete: complete, Final: isFinal, NoMemory: ep.memory != fullMemory})
	s.poke()
}
