package store

import (
	"errors"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/diskstate"
)

// The disks of a stopped guest are copied to its second host in one round of a preseed. Afterwards both copies have a
// marker of the copy's term, and the same base.

// ErrModified means that another program wrote to the disks of a stopped guest while they were open.
var ErrModified = errors.New("another program has written to the guest's disks: they are compared again")

// Unchanged reports whether only Pollux is known to have written to the disks since they last equalled another copy.
// It does no I/O.
func (s *Store) Unchanged() bool { return s.unchanged.Load() }

// modificationTimes returns those of the disk files.
func (s *Store) modificationTimes() (times []time.Time) {
	for _, d := range s.all() {
		if info, err := d.file.Stat(); err == nil && d.device == nil {
			times = append(times, info.ModTime())
		}
	}
	return times
}

// checkUnmodified gives up all records of changes if the files were written since the last call, or since they were
// opened. An operator may well replace the content of a stopped guest's disk, and no lock prevents that.
func (s *Store) checkUnmodified() error {
	now := s.modificationTimes()
	if before := s.modified.Swap(&now); slices.EqualFunc(*before, now, time.Time.Equal) {
		return nil
	}
	s.unchanged.Store(false)
	s.DropChangeSets()
	return errors.Join(ErrModified, s.record.Invalidate("another program has written to the disks"))
}

// BeginStoppedCopy prepares the current disks of a stopped guest to be copied in a term. Their marker dates them, so
// that their host notices any later write.
func (s *Store) BeginStoppedCopy(term raftstate.Term) error {
	s.copied.Store(true)
	if err := s.checkUnmodified(); err != nil {
		return err
	}
	if err := s.Record().Sync(); err != nil {
		return err
	}
	return s.WriteMarker(term, 0)
}

// EndStoppedCopy makes the base that the other host has taken this host's too.
func (s *Store) EndStoppedCopy(base checkpoint.BaseID) error {
	if err := s.checkUnmodified(); err != nil {
		return err
	}
	if !s.record.Begin(base) {
		return nil // the next resync compares everything
	}
	err := s.Record().Commit(base)
	s.unchanged.Store(s.Base() == base)
	return err
}

// Complete makes the preseeded disks of a stopped guest a current copy as of a term. It follows TakeBase, and ends the
// preseed.
func (a *Preseed) Complete(term raftstate.Term) error {
	return a.do(func() error {
		s := a.s
		s.preseed.Store(nil)
		s.unchanged.Store(true)
		err := s.setMarkers(func(m *diskstate.Marker) bool {
			m.State, m.Term, m.Epoch, m.Since, m.Undo = diskstate.Current, term, 0, 0, 0
			return true
		})
		if err != nil {
			return err
		}
		return s.w.previous.discard()
	})
}
