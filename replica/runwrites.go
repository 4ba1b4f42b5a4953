package replica

import (
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// A run's disk writes exist only in memory, although clients may have been told that they are durable. Normally the
// next epoch supersedes them. This file saves them when no epoch arrives.

const (
	// stashAfter is how long a halted run waits for a failover or the next epoch before its writes are journalled.
	stashAfter = 500 * time.Millisecond
	// drainSpaceWait is how long an exiting process waits for disk space.
	drainSpaceWait = time.Second
)

// reportedWrites returns the writes of the run whose replies may have reached clients, and the epoch that they follow.
func (s *Side) reportedWrites() ([]checkpoint.DiskWrite, raftstate.Term, raftstate.Epoch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.runs.Writes(s.progress.reportedRun), s.core.Term(), s.progress.epoch
}

// stashRunWrites protects a halted run's writes against a crash, for example while the replica waits for a quorum.
func (s *Side) stashRunWrites() {
	s.saving <- struct{}{}
	defer func() { <-s.saving }()
	s.mu.Lock()
	halted, from := s.progress.reportedRun != s.core.Running(), s.progress.epoch
	s.mu.Unlock()
	if writes, term, epoch := s.reportedWrites(); halted && epoch == from && len(writes) > 0 && s.cfg.Store.Stash(writes, term, epoch) == nil {
		s.stash.Reset(stashAfter) // an epoch that arrives and is dropped invalidates the stash
	}
}

// adoptRunWrites applies the result of reportedWrites to the disks. No stream may be using the image.
func (s *Side) adoptRunWrites() error {
	s.saving <- struct{}{}
	defer func() { <-s.saving }()
	if writes, term, epoch := s.reportedWrites(); len(writes) > 0 {
		if err := s.cfg.Store.Adopt(writes, term, epoch); err != nil {
			return fmt.Errorf("save the disk writes of the second copy: %w", err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progress.reportedRun = 0
	return nil
}

// Drain prepares for closing the store. After it returns, no more epochs are acknowledged, no run uses the machine, and
// the store has every write that may have been acknowledged to clients.
func (s *Side) Drain() error {
	defer time.AfterFunc(drainSpaceWait, s.cfg.Store.StopWaitingForSpace).Stop()
	s.mu.Lock()
	if s.draining = s.core.State() != replicafsm.Primary; s.draining {
		for _, x := range s.sessions {
			x.abort()
		}
	}
	s.mu.Unlock()
	s.runs.Close()
	s.waitSessions(0) // a session may still be applying an epoch that it has acknowledged
	return s.adoptRunWrites()
}
