package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing/degradation"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/replica/journal"
	"github.com/pollux-ha/pollux/replica/writeintent"
	"github.com/pollux-ha/pollux/storage/blockdev"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/durable"
)

// syncBytes is how many bytes are written to the disks between two flushes. A promotion may have to wait for that much.
const syncBytes = 8 << 20

// zeroCost is what zeroing a range counts towards syncBytes.
const zeroCost = 4096

// queueLength bounds the epochs with disk writes that wait for the worker.
const queueLength = 1024

// ErrClosed is returned after the store has been closed.
var ErrClosed = errors.New("the disks are closed")

// Config describes a guest's disks.
type Config struct {
	Guest        string
	Disks        []DiskConfig
	Journal      string // path; unused if no disk is writable
	JournalBytes int64
	HangLimit    time.Duration // timeout of one operation of the worker; 0 means DefaultHangLimit
	RegionBytes  int64         // granularity of the write-intent bitmap, a multiple of ChunkBytes; 0 means its default
	TrustDevices bool          // see writeintent.Config
	// ShiftsKnown is true if DiskConfig.Shifted lists all removals of disks. Those before cluster level 6 left no
	// trace.
	ShiftsKnown bool
	// WrapJournal lets a test intercept the operations on the journal's file. It may be nil.
	WrapJournal func(journal.File) journal.File
	// Intercept is Watch.Intercept.
	Intercept func(journal bool, kind degradation.Access) error
	// CopyPrevious lets a test keep the disks' previous state on a file system without reflinks.
	CopyPrevious bool
	// OnPreviousLost is called with the reason when a resync gives up the disks' previous state. It may be nil.
	OnPreviousLost func(error)
	// OnDamage is called for each range that was repaired, or newly listed as damaged. It may be nil.
	OnDamage func(disk int, damage cbt.Damage, repaired bool)
}

// DiskConfig describes one disk.
type DiskConfig struct {
	Path     string
	Size     int64
	ReadOnly bool
	// Preallocated reserves all of the disk's space, for a disk whose writes can't wait for free space.
	Preallocated bool
	// Grown lists the disk's earlier sizes. A file that still has one of them is extended.
	Grown []uint64
	// Since and Shifted are those of raftstate.DiskSpec.
	Since   raftstate.Term
	Shifted []raftstate.Term
}

// file is the part of a disk that the worker uses.
type file interface {
	io.ReaderAt
	io.WriterAt
	Sync() error
	Size() int64
	Zero(offset, n int64, unmap bool) error
	NextData(offset int64) int64
}

// Store is a guest's disks on this host.
type Store struct {
	guest    string
	open     atomic.Pointer[[]*Disk] // the worker replaces it
	count    atomic.Int32            // how many of the open disks belong to the guest
	changing sync.Mutex              // held while a disk is grown, attached or detached
	marks    []diskstate.Marker      // owned by the worker after Open
	jfile    *journalFile

	record       *writeintent.Record // the write-intent bitmap; nil if there is none
	rfile        *os.File
	layout       atomic.Pointer[layout]
	isPrimary    atomic.Bool   // a machine on this host writes to the disks
	inconsistent atomic.Bool   // the disks' blocks are from different points in time
	resyncs      atomic.Uint64 // how many have begun
	gate         gate
	region       int64 // Config.RegionBytes

	claimed atomic.Bool             // a replica or a primary has used the disks, so no preseed may write
	preseed atomic.Pointer[Preseed] // the newest one

	unchanged atomic.Bool                 // see Unchanged
	markedIn  atomic.Uint64               // the term of the markers if they are all current, or 0
	copied    atomic.Bool                 // they are the source or target of a stopped guest's copy
	modified  atomic.Pointer[[]time.Time] // the files' changeTimes, for CheckUnmodified

	copying   atomic.Bool               // a backup is in progress
	promoting atomic.Pointer[time.Time] // since when a failover has waited for the disks
	term      atomic.Uint64             // of the last Commit

	peer      atomic.Pointer[peer]
	answering atomic.Int32 // the peer's queries in progress
	rechecks  rechecks
	replaced  replacedBlocks
	onDamage  func(disk int, damage cbt.Damage, repaired bool)

	w     *worker
	watch Watch

	closing sync.Once
	err     error
}

// Open opens and locks all disks and replays the journal. ctx bounds the wait for an earlier process to release them.
func Open(ctx context.Context, cfg Config) (*Store, error) {
	s, err := openFiles(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if err := s.undoShifted(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	s.unchanged.Store(!s.Base().IsZero())
	s.modified.Store(new(s.changeTimes()))
	s.publishMarkers()
	return s, nil
}

func openFiles(ctx context.Context, cfg Config) (_ *Store, err error) {
	s := &Store{guest: cfg.Guest, region: cfg.RegionBytes, onDamage: cfg.OnDamage, watch: Watch{Intercept: cfg.Intercept}}
	var kept previous
	defer func() {
		if err != nil {
			err = errors.Join(err, kept.log.Close(), s.closeFiles())
		}
	}()
	writable, doubt := false, ""
	var files []file
	for _, d := range cfg.Disks {
		disk, err := OpenDisk(ctx, d.Path, d.openSize(), d.ReadOnly)
		if err != nil {
			return nil, err
		}
		disk.number, disk.gate, disk.preallocated = len(s.all()), &s.gate, d.Preallocated
		list := append(s.all(), disk)
		s.open.Store(&list)
		s.SetCount(len(list))
		disk.preallocate()
		files = append(files, s.watch.File(disk))
		m, known, err := s.readMarker(disk)
		if err != nil {
			return nil, err
		}
		if !known || disk.Created {
			doubt = fmt.Sprintf("%s of this host is new, or its marker is damaged", filepath.Base(d.Path))
		}
		s.marks = append(s.marks, m)
		writable = writable || !d.ReadOnly
	}
	replaced, err := s.openGenerations()
	if err != nil {
		return nil, err
	}
	if len(replaced) > 0 {
		doubt = fmt.Sprintf("%s of this host was replaced by another copy", filepath.Base(replaced[0].Name()))
	}
	var j *journal.Journal
	if writable {
		if err := s.openRecord(cfg, doubt); err != nil {
			return nil, err
		}
		if err := dropTracking(replaced); err != nil {
			return nil, err
		}
		s.openTracking()
		if err := s.growOpened(cfg); err != nil {
			return nil, err
		}
		s.replaced.open(filepath.Dir(cfg.Journal))
		if kept, err = s.openPrevious(cfg); err != nil {
			return nil, err
		}
		if kept.enabled {
			defer s.keepTimes()()
		}
		if j, err = s.openJournal(cfg, files, len(replaced) == 0); err != nil {
			return nil, err
		}
	}
	if err := restamp(replaced); err != nil {
		return nil, err
	}
	s.inconsistent.Store(diskstate.Worst(s.writableMarkers()).State == diskstate.Inconsistent)
	s.w = newWorker(files, j, s.resyncDone)
	s.w.previous = kept
	limit := cfg.HangLimit
	if limit == 0 {
		limit = DefaultHangLimit
	}
	go s.w.run()
	go s.watchGenerations()
	go s.watch.Run(s.w.stopped, limit, s.w.onHang)
	return s, nil
}

// readMarker returns a disk's marker. known is false if the marker is damaged.
func (s *Store) readMarker(d *Disk) (m diskstate.Marker, known bool, err error) {
	if d.ReadOnly {
		return m, true, nil
	}
	m, err = diskstate.Read(d.Name())
	known = err == nil
	if err != nil && !errors.Is(err, diskstate.ErrDamaged) {
		return m, false, err
	}
	switch {
	case known && m.State != diskstate.None:
		if err := blockdev.CheckSame(d.Name(), m.Device, d.device); err != nil {
			return m, false, err
		}
	case !known && d.device != nil:
		return m, false, fmt.Errorf("%w. It is therefore unknown whether the copy is on %s, to which %s points: if it is, remove the marker file", err, d.device.Node(), d.Name())
	}
	if d.Created && m.State != diskstate.None {
		// The marker describes a file that no longer exists. The new one is empty.
		m.State, m.Undo = diskstate.Inconsistent, 0
		if err := diskstate.Write(d.Name(), m); err != nil {
			return m, false, err
		}
	}
	return m, known, nil
}

func (s *Store) openJournal(cfg Config, files []file, sameFiles bool) (*journal.Journal, error) {
	size := max(cfg.JournalBytes, journal.MinBytes)
	f, err := durable.OpenInPlace(cfg.Journal)
	if err != nil {
		return nil, fmt.Errorf("open the disk journal: %w", err)
	}
	s.jfile = &journalFile{File: f}
	s.jfile.direct.open(f)
	// Allocate the journal now, so that reservations succeed on a full file system. XFS wants free space even for a
	// range that is allocated already.
	if err := unix.Fallocate(int(f.Fd()), 0, 0, size); err != nil && err != unix.EOPNOTSUPP && (err != unix.ENOSPC || !isAllocated(f, size)) {
		return nil, fmt.Errorf("allocate %d bytes for the disk journal %s (free up disk space, or set journal_bytes lower): %w", size, cfg.Journal, err)
	}
	if err := f.Sync(); err != nil {
		return nil, fmt.Errorf("make the disk journal durable: %w", err)
	}
	if err := durable.SyncDir(filepath.Dir(cfg.Journal)); err != nil {
		return nil, err
	}
	// The journal is valid only for consistent disks. It is ignored if one is being overwritten, or was replaced.
	keep := func(e journal.Epoch) []checkpoint.DiskWrite {
		if !sameFiles || diskstate.Worst(s.marks).State == diskstate.Inconsistent {
			return nil
		}
		return currentWrites(cfg.Disks, s.marks, e.Term, e.Writes)
	}
	var file journal.File = s.jfile
	if cfg.WrapJournal != nil {
		file = cfg.WrapJournal(file)
	}
	return recoverJournal(watchedJournal{file, &s.watch, &degradation.File{Journal: true}}, size, files, keep)
}

// recoverJournal replays the journal onto the disks and empties it. keep selects the writes to apply.
func recoverJournal(f journal.File, size int64, disks []file, keep func(journal.Epoch) []checkpoint.DiskWrite) (*journal.Journal, error) {
	j, err := journal.Open(f, size, func(e journal.Epoch) error {
		// Each write fitted when it was journalled. One that no longer does was for a disk that has since been removed.
		writes := slices.DeleteFunc(keep(e), func(w checkpoint.DiskWrite) bool { return !fits(disks, &w) })
		expect(disks, writes)
		_, err := applyWrites(disks, writes, func() error { return nil })
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, d := range disks {
		if err := d.Sync(); err != nil {
			return nil, err
		}
	}
	return j, j.Reset()
}

func fits(disks []file, w *checkpoint.DiskWrite) bool {
	return int(w.Disk) < len(disks) && w.Offset >= 0 && w.Len() <= disks[w.Disk].Size()-w.Offset
}

// Sizes returns the disks' sizes in bytes.
func (s *Store) Sizes() []uint64 {
	disks := s.Disks()
	out := make([]uint64, len(disks))
	for i, d := range disks {
		out[i] = uint64(d.Size())
	}
	return out
}

func sizesOf(disks []*Disk) []int64 {
	out := make([]int64, len(disks))
	for i, d := range disks {
		out[i] = d.Size()
	}
	return out
}

// Marker returns the most restrictive of the disks' marks, for a cold start. No preseed can change the disks afterwards.
func (s *Store) Marker() (m diskstate.Marker, err error) {
	s.claimed.Store(true)
	err = s.w.do(func() error { m = diskstate.Worst(s.writableMarkers()); return nil })
	return m, err
}

func (s *Store) writableMarkers() []diskstate.Marker {
	var out []diskstate.Marker
	for i, d := range s.all() {
		if !d.ReadOnly {
			out = append(out, s.marks[i])
		}
	}
	return out
}

// setMarkers durably updates the markers. It runs on the worker. change returns false to leave a marker as it is.
func (s *Store) setMarkers(change func(*diskstate.Marker) bool) error {
	defer s.publishMarkers()
	for i, d := range s.all() {
		m := s.marks[i]
		if d.ReadOnly || !change(&m) {
			continue
		}
		m.Guest, m.Device, m.Replaced = s.guest, "", false
		if d.device != nil {
			m.Device = d.device.ID
		}
		if err := s.w.retryWhileFull(func() error { return s.watch.Do(func() error { return diskstate.Write(d.Name(), m) }) }); err != nil {
			return err
		}
		s.marks[i] = m
		if err := s.failIfChanged(s.watch.Do(d.generation.advance)); err != nil {
			return err
		}
	}
	s.inconsistent.Store(diskstate.Worst(s.writableMarkers()).State == diskstate.Inconsistent)
	return nil
}

// BeginResync prepares the disks to be overwritten. When it returns, every disk is durably marked inconsistent and the
// old journal is discarded. Until the first epoch that is not Syncing, writes go to the disks without a journal.
func (s *Store) BeginResync(term raftstate.Term) error {
	s.claimed.Store(true)
	s.w.setDirect(true)
	return s.w.do(func() error { return s.overwrite(term) })
}

// overwrite gives up the disks' content. It runs on the worker.
func (s *Store) overwrite(term raftstate.Term) error {
	s.resyncs.Add(1)
	s.unchanged.Store(false)
	id, err := s.w.previous.begin()
	if err != nil {
		return err
	}
	// The markers come first: the journal may hold part of an epoch's writes, so without it the disks match no epoch.
	err = s.setMarkers(func(m *diskstate.Marker) bool {
		m.State, m.Since, m.Undo = diskstate.Inconsistent, term, id
		return true
	})
	if err != nil {
		return err
	}
	return s.w.discard()
}

// BeginJournal prepares for the writes of a peer that continues from this host's state, as after a switchover. This
// host's own writes are made durable first.
func (s *Store) BeginJournal() error {
	s.w.setDirect(false)
	s.isPrimary.Store(false)
	s.record.Abandon() // the peer that was to adopt the new base is the primary now
	// The flush precedes all of the peer's writes, without making the peer wait. No epoch counts as durable until it is
	// done.
	s.w.mu.Lock()
	s.w.pending++
	s.w.mu.Unlock()
	s.w.submit(func() error {
		err := s.w.flush()
		if err == nil {
			s.w.finished(1)
		}
		return err
	})
	return s.w.failure()
}

// resyncDone runs on the worker when a resync of term t has finished. The disks are consistent again, but are not the
// current copy.
func (s *Store) resyncDone(t raftstate.Term, _ raftstate.Epoch) error {
	err := s.setMarkers(func(m *diskstate.Marker) bool {
		if m.State != diskstate.Inconsistent {
			return false
		}
		m.State, m.Since, m.Undo = diskstate.Outdated, t, 0
		return true
	})
	if err != nil {
		return err
	}
	return s.w.previous.discard()
}

// MarkOutdated records that another host has the guest's current disk copy as of a term.
func (s *Store) MarkOutdated(term raftstate.Term) error {
	return s.w.do(func() error {
		return s.setMarkers(func(m *diskstate.Marker) bool {
			if m.State == diskstate.Outdated || m.State == diskstate.Inconsistent || m.State == diskstate.Current && m.Term >= term {
				return false
			}
			m.State, m.Since = diskstate.Outdated, term
			return true
		})
	})
}

// PrepareFlush starts flushing the disks once the pending epochs are applied, so that an imminent Flush has less to
// wait for. It does not block.
func (s *Store) PrepareFlush() {
	s.promoting.Store(new(time.Now()))
	select {
	case s.w.kick <- struct{}{}:
	default:
	}
}

// Flush applies the journal to the disks, makes them durable and empties the journal. When it returns, the machine may
// write to the disks. It returns an error if a disk was rolled back.
func (s *Store) Flush() error {
	defer s.promoting.Store(nil)
	s.w.setDirect(false)
	s.isPrimary.Store(true)
	s.claimed.Store(true)
	return s.w.do(func() error {
		if err := s.w.flush(); err != nil {
			return err
		}
		return s.watch.Do(s.checkGenerations)
	})
}

// WriteMarker durably records that this host continues from epoch as the guest's primary in term, so its copy is the
// current one. It must follow Flush and precede any output.
func (s *Store) WriteMarker(term raftstate.Term, epoch raftstate.Epoch) error {
	return s.w.do(func() error {
		return s.setMarkers(func(m *diskstate.Marker) bool {
			if m.State == diskstate.Current && m.Term >= term {
				return false
			}
			m.State, m.Term, m.Epoch, m.Since = diskstate.Current, term, epoch, 0
			return true
		})
	})
}

// Reservation is journal space for one epoch.
type Reservation struct {
	slot   journal.Slot
	held   bool // slot is reserved
	writes []checkpoint.DiskWrite
}

// Reserve validates an epoch's writes and reserves journal space for them. If the journal is full or the backlog too
// long, it waits for older epochs to reach the disks. It returns ErrNoSpace if the disks have been out of space for
// some time.
func (s *Store) Reserve(writes []checkpoint.DiskWrite, syncing bool) (Reservation, error) {
	if err := s.check(writes); err != nil {
		return Reservation{}, err
	}
	return s.w.reserve(writes)
}

// check rejects writes that the guest can't have made.
func (s *Store) check(writes []checkpoint.DiskWrite) error {
	disks := s.all()
	for i := range writes {
		w := &writes[i]
		if int(w.Disk) >= len(disks) || disks[w.Disk].ReadOnly {
			return fmt.Errorf("%w: a write to disk %d, which this guest can't write to", checkpoint.ErrCorrupt, w.Disk)
		}
		if w.Offset < 0 || w.Len() > disks[w.Disk].Size()-w.Offset {
			return fmt.Errorf("%w: a write of %d bytes at %d of disk %d", checkpoint.ErrCorrupt, w.Len(), w.Offset, w.Disk)
		}
	}
	return nil
}

// Cancel releases the reservation of an epoch that is not committed.
func (s *Store) Cancel(r Reservation) { s.w.cancel(r) }

// Commit queues the writes of a committed epoch. They reach the disks in order. It blocks only if queueLength epochs
// are already waiting.
func (s *Store) Commit(r Reservation, t raftstate.Term, e raftstate.Epoch, syncing bool) {
	if s.term.Swap(uint64(t)) < uint64(t) { // replication continues in a new term, so no failover is pending
		s.promoting.Store(nil)
	}
	s.w.commit(r, t, e, syncing)
}

// Durable returns the newest epoch whose disk writes, and all earlier ones, are known to survive a crash of this host.
// It returns 0 if there is none, or during a resync.
func (s *Store) Durable() raftstate.Epoch { return raftstate.Epoch(s.w.durable.Load()) }

// Lag returns how long the oldest committed epoch that is not yet durable has waited, or 0 if there is none.
func (s *Store) Lag() time.Duration {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	if len(s.w.unsynced) == 0 {
		return 0
	}
	return time.Since(s.w.unsynced[0])
}

// Slow returns the longest operation on the disks or the journal since the last call if it took at least bound, and
// otherwise 0. The guest's own I/O is not included.
func (s *Store) Slow(bound time.Duration) time.Duration { return s.watch.Slow(bound) }

// Failed returns a channel that is closed when a disk or the journal has failed. Nothing is committed after that.
func (s *Store) Failed() <-chan struct{} { return s.w.failed }

// Err returns why the store has failed.
func (s *Store) Err() error { return s.w.failure() }

// Close applies the queued epochs, makes the disks durable and releases their locks. The machine must have stopped. If
// a disk hangs, the locks stay until the process exits, which it can only do once the disk has responded. No other
// process may write to the disk before that.
func (s *Store) Close() error {
	s.closing.Do(func() {
		s.StopWaitingForSpace()
		err := s.w.do(s.w.flush)
		select {
		case <-s.w.hung:
			close(s.w.done) // the worker ends once the disk responds
			s.err = err
			return
		default:
		}
		s.w.stop()
		if err == nil {
			s.closeGenerations()
			err = s.closeRecord()
			s.closeTracking()
		}
		s.err = errors.Join(err, s.w.previous.log.Close(), s.closeFiles())
	})
	return s.err
}

func (s *Store) closeFiles() error {
	var err error
	if s.jfile != nil {
		err = s.jfile.Close()
	}
	_ = s.replaced.file.Close()
	if s.rfile != nil {
		err = errors.Join(err, s.rfile.Close())
	}
	for _, d := range s.all() {
		err = errors.Join(err, d.Close())
	}
	return err
}
