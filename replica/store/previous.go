package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/replica/journal"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/reflink"
	"github.com/pollux-ha/pollux/storage/space"
	"github.com/pollux-ha/pollux/storage/undolog"
)

var errReserve = errors.New("the remaining disk space is reserved for guests")

// previous keeps the last consistent state of all disks during a resync, in an undo log. The log is valid while the
// mark of every inconsistent disk has its ID. It is given up only while a primary sends data, so never when it is the
// last good copy. The worker owns it. Its zero value keeps nothing.
type previous struct {
	s       *Store
	log     *undolog.Log
	enabled bool // a resync starts a new log
	lost    func(error)
	indexes []int // of each disk in the log, until Open returns
}

func (s *Store) openPrevious(cfg Config) (previous, error) {
	dir, flags := filepath.Dir(cfg.Journal), os.O_RDWR|syscall.O_NOFOLLOW
	writable := slices.DeleteFunc(slices.Clone(s.all()), func(d *Disk) bool { return d.ReadOnly })
	p := previous{s: s, lost: cfg.OnPreviousLost}
	p.enabled = cfg.CopyPrevious || !slices.ContainsFunc(writable, func(d *Disk) bool {
		return !s.isFirmware(d) && reflink.Check(d.file, undolog.Dir(d.Name(), dir)) != nil // the firmware's disk is small enough to copy
	})
	if p.enabled {
		flags |= os.O_CREATE
	}
	f, err := os.OpenFile(filepath.Join(dir, undolog.FileName), flags, 0o600)
	if errors.Is(err, fs.ErrNotExist) || durable.IsNoSpace(err) {
		return previous{}, nil
	}
	if err == nil {
		p.log, err = undolog.Open(f)
	}
	for _, d := range writable {
		if err == nil {
			err = p.log.OpenPart(d.file, p.enabled)
		}
	}
	if err == nil {
		p.indexes = logIndexes(cfg.Disks, diskstate.Worst(s.writableMarkers()).Since, len(p.log.Sizes))
	}
	if err == nil && (!p.valid() || !cfg.ShiftsKnown && p.hasRemovedDisk()) {
		_ = reflink.Prepare(f, writable[0].file) // otherwise regions are copied
		err = errors.Join(p.log.Discard(), durable.SyncDir(dir))
	}
	if err != nil {
		return p, fmt.Errorf("open the disks' previous state (deleting the file gives it up): %w", err)
	}
	return p, nil
}

// isFirmware reports whether a disk is the firmware's, and the guest has others.
func (s *Store) isFirmware(d *Disk) bool { return d.preallocated && len(s.writableMarkers()) > 1 }

// valid reports whether the log belongs to these disks and their current resync.
func (p *previous) valid() bool {
	marks := p.s.writableMarkers()
	if !p.log.Active() || diskstate.Worst(marks).State != diskstate.Inconsistent {
		return false
	}
	for i, d := range p.describe() {
		if !p.log.Fits(p.index(i), d) {
			return false
		}
	}
	return !slices.ContainsFunc(marks, func(m diskstate.Marker) bool { return m.State == diskstate.Inconsistent && m.Undo != p.log.ID })
}

// describe lists the disks. Those that are new or read-only have nothing to keep.
func (p *previous) describe() (disks []undolog.Disk) {
	for i, d := range p.s.all() {
		if disks = append(disks, undolog.Disk{Path: d.Name()}); p.s.marks[i].State != diskstate.None {
			disks[i].Size = d.Size()
		}
	}
	return disks
}

// begin precedes a resync, and returns the ID for the markers. The log of an interrupted resync continues.
func (p *previous) begin() (id uint64, err error) {
	if p.log == nil {
		return 0, nil
	}
	if state := diskstate.Worst(p.s.writableMarkers()).State; p.enabled && (state == diskstate.Current || state == diskstate.Outdated) {
		if err := p.s.w.syncDisks(); err != nil {
			return 0, err
		}
		err = p.giveUpOn(p.s.watch.Do(func() error { return p.log.Begin(p.describe(), p.s.lastWritten()) }))
	}
	return p.log.ID, err
}

// save precedes writes. If it can't keep what they replace, the resync continues without a previous state.
func (p *previous) save(writes []checkpoint.DiskWrite) error {
	if !p.log.Active() || len(writes) == 0 {
		return nil
	}
	checked, need := map[uint8]bool{}, uint64(journal.Size(writes))
	for i := range writes {
		if disk := writes[i].Disk; !checked[disk] {
			checked[disk] = true
			if free, total, err := p.log.Space(int(disk)); err == nil && free < space.Reserve(total)+need {
				return p.giveUpOn(errReserve)
			}
		}
		if err := p.saveOne(&writes[i]); err != nil {
			return p.giveUpOn(err)
		}
	}
	return p.giveUpOn(p.s.watch.Do(p.log.Sync))
}

func (p *previous) saveOne(w *checkpoint.DiskWrite) error {
	disk, d := int(w.Disk), p.s.all()[w.Disk]
	for at, end := w.Offset, min(w.Offset+w.Len(), p.log.Size(disk)); at < end; at += undolog.RegionBytes - at%undolog.RegionBytes {
		if w.Zeros > 0 { // holes stay as they are
			at = p.s.w.disks[disk].NextData(at)
		}
		if at >= end || p.log.Has(disk, at) {
			continue
		}
		if err := p.s.watch.Do(func() error { return p.log.Save(disk, d.file, &d.tracker, at) }); err != nil {
			return err
		}
	}
	return nil
}

// giveUpOn discards the log unless cause is nil. After an error the disks must not be written.
func (p *previous) giveUpOn(cause error) error {
	if cause == nil {
		return nil
	}
	if p.log.Active() && p.lost != nil {
		p.lost(cause)
	}
	return p.discard()
}

func (p *previous) discard() error {
	if !p.log.Active() {
		return nil
	}
	return p.s.watch.Do(p.log.Discard)
}

// RollBack makes inconsistent disks outdated again, by returning them to their state before the resync. It does nothing
// if none was kept. approve gets the time of that state first, and may refuse. After a crash it can be repeated.
func (s *Store) RollBack(approve func(time.Time) error) error {
	s.claimed.Store(true)
	return s.rollBack(approve)
}

func (s *Store) rollBack(approve func(time.Time) error) error {
	return s.w.do(func() error {
		p := &s.w.previous
		if !p.log.Active() {
			return nil
		}
		if err := approve(p.log.Time); err != nil {
			return err
		}
		since := diskstate.Worst(s.writableMarkers()).Since
		if err := s.overwrite(since); err != nil { // a crash may have left only some of the marks inconsistent
			return err
		}
		for _, d := range s.all() {
			if err := p.restore(d); err != nil {
				return fmt.Errorf("roll back %s: %w", d.Name(), err)
			}
			d.backdate(p.log.Time)
		}
		if err := s.w.syncDisks(); err != nil {
			return err
		}
		return s.resyncDone(since, 0)
	})
}

func (p *previous) restore(d *Disk) error {
	for offset, n := range p.log.Regions(p.index(d.number)) {
		d.changes.Expect(d.number, offset, n)
	}
	for offset, n := range p.log.Regions(p.index(d.number)) {
		err := p.s.watch.Do(func() error {
			if err := d.changes.Mark(d.number, offset, n); err != nil {
				return err
			}
			d.beginWrite(offset, n, false)
			sums, err := p.log.Restore(p.index(d.number), d.file, offset, n)
			if d.endWrite(offset, n, false); err == nil {
				d.tracker.Import(offset, n, sums)
			}
			return d.writeResult(err)
		})
		if err != nil {
			return err
		}
	}
	size := p.log.Size(p.index(d.number))
	if d.ReadOnly || size == d.Size() {
		return nil
	}
	_, err := zero(p.s.w.disks[d.number], &checkpoint.DiskWrite{Offset: size, Zeros: d.Size() - size, Unmap: true}, func() error { return nil })
	return err
}
