package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// Scanned is the result of a pass over the disks.
type Scanned struct {
	ReadBytes int64
	// Mismatches counts blocks that don't match their checksum, and could not be repaired.
	Mismatches int64
	// Untracked is why a disk has no changed block tracking.
	Untracked error
}

func (s *Scanned) add(p *cbt.Pass) {
	s.ReadBytes += p.ReadBytes
	s.Mismatches += p.Mismatches
}

// followMoves lets the write-intent bitmap recognize disks that were moved to another storage.
func (s *Store) followMoves(record *os.File) {
	moves := cbt.ReadMoves(record)
	for _, d := range s.all() {
		d.moves = moves
	}
}

// openTracking runs after openRecord, and before the journal is replayed.
func (s *Store) openTracking() {
	since := s.record.Since(s.Base())
	for i, d := range s.all() {
		if d.ReadOnly {
			continue
		}
		f, _ := cbt.OpenFile(d.Name()) // Enable reports that it is missing
		if !since.Base.IsZero() {
			d.recovery = recoveryOf(since, i)
		}
		d.tracker.Open(f, cbt.StampOf(d.file, d.written), d.recovery)
		d.recovery = cbt.Recovery{}
	}
}

// Track gives a disk that has just been attached its file from cbt.OpenFile.
func (d *Disk) Track(f *os.File) { d.tracker.Open(f, cbt.Stamp{}, cbt.Recovery{}) }

// saveTracking lets the tracking survive a crash while the write-intent bitmap has this base.
func (s *Store) saveTracking(base checkpoint.BaseID) {
	if !base.IsZero() {
		s.saveLayout()
	}
	for _, d := range s.all() {
		d.tracker.Save(base)
	}
}

// closeTracking saves the tracking of disks that are no longer written to.
func (s *Store) closeTracking() {
	for _, d := range s.all() {
		if d.tracker.Active() && d.file.Sync() == nil { // unlike Disk.Sync, this includes the file's times
			d.tracker.Close(cbt.StampOf(d.file, d.written))
		}
	}
}

// RefreshTracking reads the blocks that have no cached checksum, or all data if a full comparison is due at this time.
// It works for a third of the time at most.
func (s *Store) RefreshTracking(ctx context.Context, now time.Time) (total Scanned, err error) {
	defer func() { s.saveTracking(s.Base()) }()
	pace := throttle.Pacer(ctx, 2)
	for _, d := range s.Disks() {
		if d.ReadOnly {
			continue
		}
		if err := d.tracker.Enable(); err != nil {
			total.Untracked = err
			continue
		}
		// No sync is needed: data that is mistaken for a hole only stays without a checksum.
		pass := s.newPass(d, d.tracker.CompareDue(now), nil)
		if failed := pass.Refresh(ctx, pace); failed != nil {
			err = errors.Join(err, fmt.Errorf("disk %d: %w", d.number, failed))
		}
		pass.Close()
		total.add(pass)
	}
	return total, err
}

// Sums is cbt.Pass.Sums for this disk. It enables the tracking.
func (d *Disk) Sums(ctx context.Context, segment int64, into *cbt.Sums, pace func()) error {
	_ = d.tracker.Enable() // without it all data is read
	pass := d.tracker.NewPass(d, false)
	defer pass.Close()
	return pass.Sums(ctx, segment, into, pace)
}
