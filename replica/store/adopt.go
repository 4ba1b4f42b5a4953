package store

import (
	"errors"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/journal"
)

// Applied does not block. wait returns once everything that was committed before the call can be read from the disks.
func (s *Store) Applied() (wait func() error) { return s.w.read(func() {}) }

// Adopt commits what a replica in lockstep has written since an epoch, as part of that epoch. No further epoch may
// follow. Like Flush, it waits for disk space. Writes that exceed the journal are committed in several parts. A power
// loss between two parts leaves what it would on the guest's own disk.
func (s *Store) Adopt(writes []checkpoint.DiskWrite, t raftstate.Term, e raftstate.Epoch) error {
	stashed, err := s.w.applyStash()
	if err != nil {
		return err
	}
	writes = writes[stashed:]
	for n := len(writes); len(writes) > 0; {
		r, err := s.Reserve(writes[:n], false)
		switch {
		case err == nil:
			s.w.commit(r, t, e, false)
			writes = writes[n:]
			n = min(n, len(writes))
		case errors.Is(err, journal.ErrTooLarge) && n > 1:
			n /= 2
		case errors.Is(err, ErrNoSpace):
			if err := s.w.do(s.w.endRefusal); err != nil {
				return err
			}
		default:
			return err
		}
	}
	return nil
}

// endRefusal accepts epochs again, as soon as the earlier ones have found disk space.
func (w *worker) endRefusal() error {
	if err := w.flush(); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.refuse(nil)
	return nil
}
