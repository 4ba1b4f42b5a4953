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

// runWriteBytes limits a run's disk writes. It is twice the amount that ends an epoch on the primary.
const runWriteBytes = 16 << 20

func (s *Side) newRunner() *shadow.Runner {
	return shadow.New(shadow.Config{
		Machine: s.cfg.Machine, Overlay: s.cfg.Overlay, WriteBytes: runWriteBytes, Clock: s.cfg.Clock,
		Applied: func() func() error { return s.cfg.Store.Applied() },
		Output:  s.reportOutput, TryOutput: s.tryReportOutput, Ended: s.runEnded,
		Broken: func(err error) { s.Step(replicafsm.Failed{Err: err.Error()}) },
	})
}

// runRequest is the primary's request to start a run from its next epoch.
type runRequest struct {
	epoch    raftstate.Epoch
	captured time.Duration // on this host's clock
}

func (x *session) handleRunRequest(m *checkpoint.Run) error {
	if x.s.cfg.Machine == nil {
		return errors.New("the primary asks for a run, and this replica has no machine")
	}
	if x.declineRun(m.Epoch) {
		return nil
	}
	x.requestedRun = runRequest{m.Epoch, x.s.cfg.Clock() - m.Age}
	return nil
}

// declineRun makes the primary use checkpoints while a fork is recording the guest's traffic, because in lockstep mode
// the guest's replies do not reach this host. It reports whether it declined.
func (x *session) declineRun(common raftstate.Epoch) bool {
	if !x.s.fork.Load().WantsTraffic() {
		return false
	}
	_ = x.write(&checkpoint.Halted{Common: common, Failed: true, Why: "a drill is comparing replies"}) // the stream's reader sees the error too
	return true
}

// runFrom starts run id from the epoch that has just been applied. If id is 0, it ends the current run instead.
func (x *session) runFrom(e *checkpoint.Staged, id replicafsm.RunID) {
	if id == 0 {
		x.s.runs.End()
		return
	}
	x.s.runs.Begin(shadow.Request{
		ID: id, Common: e.Number, State: e.State, Captured: x.requestedRun.captured, Pages: e.Pages(), Writes: e.Writes, Received: x.s.image.Received,
	})
}

// reportOutput reports a run's output to the primary, if the state machine permits it.
func (s *Side) reportOutput(id replicafsm.RunID, frames []checkpoint.Frame) {
	s.mu.Lock()
	x := s.bindRun(id)
	s.mu.Unlock()
	if x != nil {
		_ = x.write(&checkpoint.RunOutput{Frames: frames}) // the stream's reader sees the error too
	}
}

// tryReportOutput is like reportOutput, but returns false instead of blocking on the mutex or the stream.
func (s *Side) tryReportOutput(id replicafsm.RunID, frames []checkpoint.Frame) bool {
	if !s.mu.TryLock() {
		return false
	}
	x := s.bindRun(id)
	s.mu.Unlock()
	if x == nil || !x.writer.TryWrite(&checkpoint.RunOutput{Frames: frames}, func(bytes int) bool { return socket.CanWriteNow(x.conn, bytes) }) {
		return false
	}
	x.wrote.Store(int64(s.cfg.Clock()))
	return true
}

// bindRun commits this host to a run and returns the stream on which the run's output may be reported, or nil if it may
// not be. The caller must hold s.mu.
func (s *Side) bindRun(id replicafsm.RunID) *session {
	s.outputSession = nil
	s.step(replicafsm.RunOutput{Run: id})
	if s.outputSession != nil {
		s.progress.reportedRun = id
	}
	return s.outputSession
}

// runEnded notifies the primary that a run has stopped. If the run failed, it also notifies the state machine.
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
		_ = x.write(&checkpoint.Halted{Common: common, Failed: failed, Why: why}) // the stream's reader sees the error too
	}
}

// mergeRun merges run id into the image for a failover. If id is 0, it discards any run instead.
func (s *Side) mergeRun(id replicafsm.RunID) error {
	s.image.SecondCopy = s.runs.Started()
	if id == 0 {
		return s.runs.Drop()
	}
	m, err := s.runs.Merge(id)
	if err != nil {
		return err
	}
	i := s.image
	if err := s.adoptRunWrites(); err != nil {
		return err
	}
	i.State, i.Arrived, i.Ran = m.State, m.At, true
	i.AddResend(m.Sent)
	i.Received = append(m.Unread, slices.DeleteFunc(i.Received, func(f checkpoint.Frame) bool { return f.Epoch == i.Epoch+1 })...)
	return nil
}
