package replica

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// In lockstep, replies leave before their writes are in a checkpoint. A heartbeat then proves nothing.
func TestUpToDateAfterARunNeedsAnEpoch(t *testing.T) {
	r := newForkRig(t, 1)
	done := make(chan raftstate.Epoch, 1)
	go func() {
		epoch, _ := r.side.AwaitUpToDate(t.Context()) // 0 after an error
		done <- epoch
	}()
	for len(done) == 0 {
		r.step()
	}
	if epoch := <-done; epoch < 4 || epoch > r.epoch {
		t.Errorf("up to date at epoch %d of %d", epoch, r.epoch)
	}
	r.fakePrimary.conn.Close()
	waitState(t, r.side, replicafsm.Promoting)
	if _, err := r.side.AwaitUpToDate(t.Context()); err == nil {
		t.Error("up to date without a stream")
	}

	s := &Side{progress: progress{reportedRun: 1}}
	if s.noteHeartbeat() || s.progress.upToDate != 0 {
		t.Error("up to date by a heartbeat, though the run has sent output")
	}
	if s.noteEpoch(5); !s.noteHeartbeat() {
		t.Error("not up to date after the next epoch")
	}
}
