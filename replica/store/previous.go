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
	"github.com/pollux-ha/pollux/internal/base/durable"
	"github.com/pollux-ha/pollux/internal/base/reflink"
	"github.com/pollux-ha/pollux/internal/base/space"
	"github.com/pollux-ha/pollux/internal/base/undo"
	"github.com/pollux-ha/pollux/replica/journal"
	"github.com/pollux-ha/pollux/replica/mark"
)

var errReserve = errors.New("the remaining disk space is reserved for guests")

// previous keeps the last consistent state of all disks during a resync, in an undo log. The log is valid while every
// inconsistent disk has its ID in the mark. It is given up only while a primary sends data, so never as the last good copy.
// The worker owns it. Its zero value keeps nothing.
type previous struct {
	s       *Store
	log     *undo.Log
	enabled bool // new logs are begun
	lost    func(error)
}

func (s *Store) openPrevious(cfg Config) (previous, error) {
	dir, flags := filepath.Dir(cfg.Journal), os.O_RDWR|syscall.O_NOFOLLOW
	writable := slices.DeleteFunc(slices.Clone(s.all()), func(d *Disk) bool { return d.ReadOnly })
	p := previous{s: s, lost: cfg.OnPreviousLost}
	p.enabled = cfg.CopyPrevious || !slices.ContainsFunc(writable, func(d *Disk) bool { return reflink.Check(d.file, dir) != nil })
	if p.enabled {
		flags |= os.O_CREATE
	}
	f, err := os.OpenFile(filepath.Join(dir, undo.FileName), flags, 0o600)
	if errors.Is(err, fs.ErrNotExist) || durable.NoRoom(err) {
		return previous{}, nil
	}
	if err == nil {
		p.log, err = undo.Open(f)
	}
	if err == nil && !p.valid() {
		_ = reflink.Prepare(f, writable[0].file) // otherwise regions are copied
		err = errors.Join(p.log.Discard(), durable.SyncDir(dir))
	}
	if err != nil {
		return p, fmt.Errorf("open the disks' previous state (deleting the file gives it up): %w", err)
	}
	return p, nil
}

// valid reports whether the log belongs to these disks and their current resync.
func (p *previous) valid() bool {
	marks := p.s.writableMarks()
	if !p.log.Active() || mark.Worst(marks).State != mark.Inconsistent {
		return false
	}
	sizes, _ := p.describe()
	for i, size := range p.log.Sizes {
		if size > 0 && (i >= len(sizes) || sizes[i] < size) {
			return false
		}
	}
	return !slices.ContainsFunc(marks, func(m mark.Mark) bool { return m.State == mark.Inconsistent && m.Undo != p.log.ID })
}

// describe returns the sizes of the disks that are neither new nor read-only, and the time of the guest's last write to them.
func (p *previous) describe() (sizes []int64, written time.Time) {
	sizes = make([]int64, len(p.s.all()))
	for i, d := range p.s.all() {
		if p.s.marks[i].State == mark.None {
			continue
		}
		sizes[i] = d.Size()
		if d.whole && len(p.s.writableMarks()) > 1 { // opening the firmware's disk may change its time
			continue
		}
		if info, err := d.file.Stat(); err == nil && info.ModTime().After(written) {
			written = info.ModTime()
		}
	}
	return sizes, written
}

// keepTimes returns a function that resets the files' modification times. Replaying a journal after an outage must not make
// a copy look recent.
func (s *Store) keepTimes() (reset func()) {
	before := map[*Disk]time.Time{}
	for _, d := range s.all() {
		if info, err := d.file.Stat(); err == nil && d.device == nil {
			before[d] = info.ModTime()
		}
	}
	return func() {
		for d, t := range before {
			if info, err := d.file.Stat(); err == nil && !info.ModTime().Equal(t) {
				_ = os.Chtimes(d.Name(), time.Time{}, t) // the time only informs people
			}
		}
	}
}

// begin precedes a resync, and returns the ID for the marks. The log of an interrupted resync continues.
func (p *previous) begin() (id uint64, err error) {
	if p.log == nil {
		return 0, nil
	}
	if state := mark.Worst(p.s.writableMarks()).State; p.enabled && (state == mark.Current || state == mark.Outdated) {
		if err := p.s.w.syncDisks(); err != nil {
			return 0, err
		}
		err = p.giveUpOn(p.s.watch.Do(func() error { return p.log.Begin(p.describe()) }))
	}
	return p.log.ID, err
}

// save precedes writes. If it can't keep what they replace, the resync continues without a previous state.
func (p *previous) save(writes []checkpoint.DiskWrite) error {
	if !p.log.Active() || len(writes) == 0 {
		return nil
	}
	if free, total, err := p.log.Space(); err == nil && free < space.Reserve(total)+uint64(journal.Size(writes)) {
		return p.giveUpOn(errReserve)
	}
	for i := range writes {
		if err := p.saveOne(&writes[i]); err != nil {
			return p.giveUpOn(err)
		}
	}
	return p.giveUpOn(p.s.watch.Do(p.log.Sync))
}

func (p *previous) saveOne(w *checkpoint.DiskWrite) error {
	disk := int(w.Disk)
	for at, end := w.Offset, min(w.Offset+w.Len(), p.log.Size(disk)); at < end; at += undo.RegionBytes - at%undo.RegionBytes {
		if w.Zeros > 0 { // holes stay as they are
			at = p.s.w.disks[disk].NextData(at)
		}
		if at >= end || p.log.Has(disk, at) {
			continue
		}
		if err := p.s.watch.Do(func() error { return p.log.Save(disk, p.s.all()[disk].file, at) }); err != nil {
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
	s.taken.Store(true)
	return s.w.do(func() error {
		p := &s.w.previous
		if !p.log.Active() {
			return nil
		}
		if err := approve(p.log.Time); err != nil {
			return err
		}
		since := mark.Worst(s.writableMarks()).Since
		if err := s.overwrite(since); err != nil { // a crash may have left only some of the marks inconsistent
			return err
		}
		for _, d := range s.all() {
			if err := p.restore(d); err != nil {
				return fmt.Errorf("roll back %s: %w", d.Name(), err)
			}
		}
		if err := s.w.syncDisks(); err != nil {
			return err
		}
		return s.settled(since, 0)
	})
}

func (p *previous) restore(d *Disk) error {
	for offset, n := range p.log.Regions(d.number) {
		d.changes.Expect(d.number, offset, n)
	}
	for offset, n := range p.log.Regions(d.number) {
		err := p.s.watch.Do(func() error {
			if err := d.changes.Mark(d.number, offset, n); err != nil {
				return err
			}
			d.beginWrite(offset, n, false)
			defer d.endWrite(offset, n, false)
			return d.failed(p.log.Restore(d.number, d.file, offset, n))
		})
		if err != nil {
			return err
		}
	}
	size := p.log.Size(d.number)
	if d.ReadOnly || size == d.Size() {
		return nil
	}
	_, err := zero(p.s.w.disks[d.number], &checkpoint.DiskWrite{Offset: size, Zeros: d.Size() - size, Unmap: true}, func() error { return nil })
	return err
}
