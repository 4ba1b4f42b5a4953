package store

import (
	"errors"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/diskstate"
)

// The disks of a stopped guest are copied to its second host in one round of a preseed. Afterwards both copies have a
// marker of the copy's term, and the same base.

// ErrModified means that another program changed the disks of a stopped guest while they were open. The files may
// have been replaced, so only a new Store can copy them.
var ErrModified = errors.New("another program has written to the guest's disks: they are compared again")

// Unchanged reports whether only Pollux is known to have written to the disks since they last equalled another copy.
// It does no I/O.
func (s *Store) Unchanged() bool { return s.unchanged.Load() }

// UnchangedSince returns the term of the disks' current markers if they are Unchanged, or 0. Two copies are equal only if
// both have the marker of the same stop or copy: a primary that lost power before its marker may lack unflushed writes.
func (s *Store) UnchangedSince() raftstate.Term {
	if !s.Unchanged() {
		return 0
	}
	return raftstate.Term(s.markedIn.Load())
}

func (s *Store) publishMarkers() {
	m := diskstate.Worst(s.writableMarkers())
	if m.State != diskstate.Current {
		m.Term = 0
	}
	s.markedIn.Store(uint64(m.Term))
}

// changeTimes returns the ctimes of the disk files, which also change when a file is renamed or replaced.
func (s *Store) changeTimes() (times []time.Time) {
	for _, d := range s.all() {
		var st unix.Stat_t
		if d.device == nil && unix.Fstat(int(d.file.Fd()), &st) == nil {
			times = append(times, time.Unix(st.Ctim.Unix()))
		}
	}
	return times
}

// CheckUnmodified gives up all records of changes if another program has changed the files since they were opened. An
// operator may well replace a stopped guest's disk, and no lock prevents that.
func (s *Store) CheckUnmodified() error {
	if slices.EqualFunc(*s.modified.Load(), s.changeTimes(), time.Time.Equal) {
		return nil
	}
	s.unchanged.Store(false)
	s.DropChangeSets()
	return errors.Join(ErrModified, s.record.Invalidate("another program has written to the disks"))
}

// ownChange runs fn, which may change the files, unless another program has. A write from outside while fn runs goes
// unnoticed.
func (s *Store) ownChange(fn func() error) error {
	if err := s.CheckUnmodified(); err != nil {
		return err
	}
	defer func() { s.modified.Store(new(s.changeTimes())) }()
	return fn()
}

// BeginStoppedCopy prepares the current disks of a stopped guest to be copied in a term. Their marker dates them, so
// that their host notices any later write.
func (s *Store) BeginStoppedCopy(term raftstate.Term) error {
	s.copied.Store(true)
	if err := s.Record().Sync(); err != nil {
		return err
	}
	return s.ownChange(func() error { return s.WriteMarker(term, 0) })
}

// EndStoppedCopy makes the base that the other host has taken this host's too.
func (s *Store) EndStoppedCopy(base checkpoint.BaseID) error {
	return s.ownChange(func() error {
		if !s.record.Begin(base) {
			return nil // the next resync compares everything
		}
		err := s.Record().Commit(base)
		s.unchanged.Store(s.Base() == base)
		return err
	})
}

// ReceiveStoppedCopy is BeginPreseed for a stopped guest. No resync follows it, so it also fails with ErrModified.
func (s *Store) ReceiveStoppedCopy(term raftstate.Term) (*Preseed, error) {
	s.copied.Store(true)
	return s.beginPreseed(&Preseed{s: s, stopped: true}, term)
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
