package replica

import (
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/socket"
	"github.com/pollux-ha/pollux/replica/replicafsm"
	"github.com/pollux-ha/pollux/replica/shadow"
)

// runWriteBytes is how much a run may write to its disks: twice what ends the primary's epoch.
const runWriteBytes = 16 << 20

func (s *Side) newRunner() *shadow.Runner {
	return shadow.New(shadow.Config{
		Machine: s.cfg.Machine, Overlay: s.cfg.Overlay, WriteBytes: runWriteBytes, Clock: s.cfg.Clock,
		Settled: func() func() error { return s.cfg.Store.Settled() },
		Say:     s.say, TrySay: s.trySay, Ended: s.runEnded,
		Broken: func(err error) { s.Step(replicafsm.Failed{Err: err.Error()}) },
	})
}

// runRequest is the primary's for a run from its next epoch.
type runRequest struct {
	epoch    raftstate.Epoch
	captured time.Duration // on this host's clock
}

func (x *session) wished(m *checkpoint.Run) error {
	if x.s.cfg.Machine == nil {
		return errors.New("the primary asks for a run, and this replica has no machine")
	}
	if x.declineRun(m.Epoch) {
		return nil
	}
	x.wish = runRequest{m.Epoch, x.s.cfg.Clock() - m.Age}
	return nil
}

// declineRun makes the primary use checkpoints while a fork follows the guest's traffic, and reports whether it does.
// In lockstep the guest's replies don't reach this host.
func (x *session) declineRun(common raftstate.Epoch) bool {
	if !x.s.fork.Load().Follows() {
		return false
	}
	_ = x.write(&checkpoint.Halted{Common: common, Failed: true, Why: "a drill is comparing replies"}) // the reader finds a broken stream
	return true
}

// runFrom has a run begin from an epoch that has just been applied, or with 0 none.
func (x *session) runFrom(e *checkpoint.Staged, id replicafsm.RunID) {
	if id == 0 {
		x.s.runs.End()
		return
	}
	x.s.runs.Begin(shadow.Order{
		ID: id, Common: e.Number, State: e.State, Captured: x.wish.captured, Pages: e.Pages(), Writes: e.Writes, Received: x.s.image.Received,
	})
}

// say tells the primary what a run has sent, if the state machine lets it.
func (s *Side) say(id replicafsm.RunID, frames []checkpoint.Frame) {
	s.mu.Lock()
	x := s.speaks(id)
	s.mu.Unlock()
	if x != nil {
		_ = x.write(&checkpoint.Said{Frames: frames}) // whoever reads the stream finds it broken too
	}
}

// trySay is say without waiting, for the mutex or for the stream.
func (s *Side) trySay(id replicafsm.RunID, frames []checkpoint.Frame) bool {
	if !s.mu.TryLock() {
		return false
	}
	x := s.speaks(id)
	s.mu.Unlock()
	if x == nil || !x.writer.TryWrite(&checkpoint.Said{Frames: frames}, func(bytes int) bool { return socket.Takes(x.conn, bytes) }) {
		return false
	}
	x.wrote.Store(int64(s.cfg.Clock()))
	return true
}

// speaks binds this host to a run, and returns the stream on which that may be heard; nil: it may not. s.mu is held.
func (s *Side) speaks(id replicafsm.RunID) *session {
	s.listener = nil
	s.step(replicafsm.Spoke{Run: id})
	if s.listener != nil {
		s.progress.heard = id
	}
	return s.listener
}

// runEnded tells the state machine and the primary of a run that does not go on.
func (s *Side) runEnded(id replicafsm.RunID, common raftstate.Epoch, why string, failed bool) {
	s.mu.Lock()
	if failed {
		s.log.Warn("the replica can't run the guest beside its primary", zap.Uint64("from_epoch", uint64(common)), zap.String("why", why))
		s.step(replicafsm.RunFailed{Run: id})
	}
	var streams []*session
	for _, x := range s.sessions {
		if x.accepted.Load() {
			streams = append(streams, x)
		}
	}
	s.mu.Unlock()
	for _, x := range streams {
		_ = x.write(&checkpoint.Halted{Common: common, Failed: failed, Why: why}) // as above
	}
}

// takeRun makes the image what a run has made of it, for a takeover. With 0 it drops whatever run there is.
func (s *Side) takeRun(id replicafsm.RunID) error {
	s.image.SecondCopy = s.runs.Started()
	if id == 0 {
		return s.runs.Drop()
	}
	m, err := s.runs.Take(id)
	if err != nil {
		return err
	}
	i := s.image
	if err := s.adoptRunWrites(); err != nil {
		return err
	}
	i.State, i.Arrived, i.Ran = m.State, m.At, true
	i.Hold(m.Sent)
	i.Received = append(m.Unread, slices.DeleteFunc(i.Received, func(f checkpoint.Frame) bool { return f.Epoch == i.Epoch+1 })...)
	return nil
}
