package replica

import (
	"context"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// progress tracks whether the store has every write that the guest has acknowledged to a client. It lacks some while an
// acknowledged epoch is being applied, and in lockstep from a run's first output until the next epoch.
//
// Every reader of the replica relies on it. Backups and forks wait until no write is missing. If no epoch will follow,
// as in a failover or a shutdown, the run's writes are applied (see runwrites.go).
type progress struct {
	epoch       raftstate.Epoch  // last epoch passed to the store
	reportedRun replicafsm.RunID // the run from that epoch if its replies may have reached clients, else 0
	upToDate    uint64           // incremented whenever no write is found missing
}

// noteEpoch is called when an epoch has been passed to the store.
func (s *Side) noteEpoch(e raftstate.Epoch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progress = progress{epoch: e, upToDate: s.progress.upToDate + 1}
}

// noteHeartbeat is called for each heartbeat of the primary, and reports whether the replica is up to date.
func (s *Side) noteHeartbeat() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.progress.reportedRun == 0 {
		s.progress.upToDate++
	}
	return s.progress.reportedRun == 0
}

// AwaitUpToDate waits until the store has been given every write that was acknowledged before the call, and returns
// the epoch that holds them. On the primary it returns 0 at once.
func (s *Side) AwaitUpToDate(ctx context.Context) (raftstate.Epoch, error) {
	sample := func() (replicafsm.State, progress) {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.core.State(), s.progress
	}
	_, before := sample()
	for {
		switch state, now := sample(); {
		case state == replicafsm.Primary:
			return 0, nil
		case state == replicafsm.Replica && now.upToDate > before.upToDate:
			return now.epoch, nil
		case state != replicafsm.Replica || ctx.Err() != nil:
			return 0, fmt.Errorf("the replica on this host does not receive checkpoints (%s) and may be out of date: use the host that runs the guest", state)
		}
		time.Sleep(2 * time.Millisecond)
	}
}
