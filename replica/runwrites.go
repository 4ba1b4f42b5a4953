package replica

import (
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/replicafsm"
)

// A run's disk writes are in memory only, though clients may have been told that they are durable. Normally the next epoch replaces
// them. This file saves them when none comes.

const (
	// stashAfter is how long a halted run waits for a takeover or the next epoch before its writes are journalled.
	stashAfter = 500 * time.Millisecond
	// drainSpaceWait is how long a process that ends waits for disk space.
	drainSpaceWait = time.Second
)

// heardWrites returns the writes of the run whose replies clients may have, and the epoch that they follow.
func (s *Side) heardWrites() ([]checkpoint.DiskWrite, raftstate.Term, raftstate.Epoch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.runs.Writes(s.progress.heard), s.core.Term(), s.progress.epoch
}

// stashRunWrites protects the writes of a halted run against a crash, as while the replica waits for a quorum.
func (s *Side) stashRunWrites() {
	s.saving <- struct{}{}
	defer func() { <-s.saving }()
	s.mu.Lock()
	halted, from := s.progress.heard != s.core.Running(), s.progress.epoch
	s.mu.Unlock()
	if writes, term, epoch := s.heardWrites(); halted && epoch == from && len(writes) > 0 && s.cfg.Store.Stash(writes, term, epoch) == nil {
		s.stash.Reset(stashAfter) // an epoch that arrives and is dropped voids the stash
	}
}

// adoptRunWrites adds the heard run's writes to the disks. No stream uses the image any more.
func (s *Side) adoptRunWrites() error {
	s.saving <- struct{}{}
	defer func() { <-s.saving }()
	if writes, term, epoch := s.heardWrites(); len(writes) > 0 {
		if err := s.cfg.Store.Adopt(writes, term, epoch); err != nil {
			return fmt.Errorf("save the disk writes of the second copy: %w", err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progress.heard = 0
	return nil
}

// Drain prepares for closing the store. When it returns, nothing is acknowledged any more, no run uses the machine, and the store has
// every write that clients may have been told of.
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
	s.waitSessions(0) // one may be applying an epoch that it has acknowledged
	return s.adoptRunWrites()
}
