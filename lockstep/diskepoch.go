package lockstep

import (
	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/lockstep/epochs"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
)

// sealDisks ends an epoch that carries only disk writes, and pages that a memory copy has read. The caller must hold
// e.mu.
//
// It needs no pause. A write is reported before the guest sees it complete, so it is in no later epoch than any output
// that depends on it. The epoch is sent even if it is empty: only its acknowledgement proves that the replica had not
// taken over when the guest replied.
func (e *Engine) sealDisks(s *stream) {
	number, now, final := e.core.Captured()+1, e.cfg.Now(), e.epochs.Mode() == epochs.Finish
	hasOutput := e.out.Waiting()
	e.out.Seal(number) // the frames are not sent to the replica: a rebooted guest has none of their connections
	e.stats.waits.seal(number)
	complete, large := e.epochs.Captured(e.epochFacts(), &epochs.Capture{
		Number: number, At: now, Written: e.diskWrites.bytes, Sent: s.sync == nil || s.sync.Captured(nil, nil),
	})
	ep := &epoch{background: large, captured: now, bytes: e.diskWrites.bytes}
	ep.Epoch = checkpoint.Epoch{Number: number, Term: e.core.Term(), Flags: checkpoint.FlagDisksOnly, Writes: e.diskWrites.take()}
	if e.cfg.SlotState != nil {
		ep.State = e.cfg.SlotState()
	}
	if c := e.memory.copy; c != nil {
		ep.Flags = checkpoint.FlagMemoryCopy
		c.load(ep, hasOutput)
	}
	s.sums, e.memory.discard = nil, false
	e.queueEpoch(ep, s, primaryfsm.Captured{Epoch: number, Complete: complete, Final: final, NoMemory: true})
}
