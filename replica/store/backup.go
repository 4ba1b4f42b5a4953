package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/cpuyield"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/blockfile"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// gateAttempts is how often a backup tries to find an instant without a write in progress.
const gateAttempts = 5

var (
	// ErrBackupRunning means that another backup of the disks is in progress.
	ErrBackupRunning = errors.New("the guest's disks are being backed up already")
	// ErrInconsistent means that a resync is overwriting this copy.
	ErrInconsistent = errors.New("this host's copy of the guest's disks is synchronizing: back up the other one, or wait until the guest is protected")
)

// Target receives the copy of a disk.
type Target interface {
	// Truncate is called first, with the disk's size.
	Truncate(size int64) error
	cbt.Target
	// Sync is called last, when the copy is complete.
	Sync() error
}

// Dated is a Target that records the backup's point in time.
type Dated interface {
	// AsOf is called before Sync. The backup contains every write that was completed or committed before this time.
	AsOf(time.Time)
}

// Suspectable is a Target that records that the backup has damaged data.
type Suspectable interface {
	// MarkSuspect is called at most once, before the first Sync of any disk.
	MarkSuspect(what string) error
}

// Frozen keeps the disks readable as of a point in time that it chooses, while they are written to.
type Frozen interface {
	// Freeze returns once the point in time is set. All earlier writes have completed, or are repeated by the user of
	// the copy.
	Freeze() error
	ReadDisk(disk int, p []byte, offset int64) error
	// Thaw is called when nothing more will be read. The targets are made durable after it.
	Thaw() error
}

// BackupOptions are all optional.
type BackupOptions struct {
	// Baseline enables changed block tracking. It returns the checksums of a disk's previous backup, or nil for a full one.
	Baseline func(disk int) (cbt.Baseline, error)
	// Before and After are called around the point in time, for example to freeze and thaw the guest's file systems.
	// The backup includes every epoch that is committed when Before returns.
	Before, After func() error
	// Sequel builds on an earlier backup of the same Follower. It needs a Baseline too.
	Sequel *Sequel
	// Frozen chooses the point in time.
	Frozen Frozen
	// Cloner clones the disks instead. Targets then get only some Data, which replaces what was cloned.
	Cloner Cloner
	// Progress is called with the bytes copied, and the total to read.
	Progress func(done, all int64)
	// ReserveBytes is the disk space that overwritten blocks must leave free.
	ReserveBytes uint64
}

// backup is a backup in progress.
type backup struct {
	BackupOptions
	s       *Store
	ctx     context.Context
	view    *View
	yielder *cpuyield.Worker
	disks   []*diskBackup

	asOf      time.Time
	done, all int64
	compared  bool // checksums were needed
}

// diskBackup is one of its disks.
type diskBackup struct {
	Target
	b        *backup
	baseline cbt.Baseline
	pass     *cbt.Pass
	view     *DiskView
}

// Backup copies the disks to targets while the guest or its primary writes to them. The copy is crash-consistent as of
// just before the first block is read. to has one Target per disk, or nil to skip it. After an error the targets are
// unusable.
func (s *Store) Backup(ctx context.Context, to []Target, o BackupOptions) (total Scanned, err error) {
	disks := s.Disks()
	if len(to) != len(disks) {
		return total, fmt.Errorf("%d targets for a backup of %d disks", len(to), len(disks))
	}
	if o.Sequel == nil {
		if !s.copying.CompareAndSwap(false, true) {
			return total, ErrBackupRunning
		}
		defer s.copying.Store(false)
	}
	if s.inconsistent.Load() && !s.w.isDirect() { // a guest is protected before the end of its resync is flushed
		if err := s.awaitApplied(ctx); err != nil {
			return total, err
		}
	}
	if s.inconsistent.Load() {
		return total, ErrInconsistent
	}
	runtime.LockOSThread() // cpuyield measures this thread's run queue delay
	defer runtime.UnlockOSThread()
	b := &backup{BackupOptions: o, s: s, yielder: cpuyield.New(&cpuyield.Thread{}, fencing.Boot)}
	limits := ViewOptions{Memory: new(atomic.Int64), Reserve: func(uint64) uint64 { return o.ReserveBytes }}
	b.ctx, limits.Abort = context.WithCancelCause(ctx)
	b.view = s.emptyView(b.ctx, limits)
	defer b.view.Close()
	defer limits.Abort(nil)
	if o.Cloner != nil {
		return total, b.reflink(disks, to)
	}
	if o.Sequel != nil {
		o.Sequel.begin()
		defer func() { o.Sequel.end(b.disks) }()
	}
	defer func() {
		for _, d := range b.disks {
			if total.add(d.pass); o.Sequel == nil {
				d.pass.Close()
			}
		}
	}()
	for i, d := range disks {
		if to[i] == nil {
			continue
		}
		if o.Baseline != nil {
			total.Untracked = cmp.Or(total.Untracked, d.tracker.Enable())
		}
		if err := b.add(d, to[i]); err != nil {
			return total, fmt.Errorf("allocate the backup of disk %d: %w", i, err)
		}
	}
	for _, step := range []func() error{b.plan, o.Before, b.awaitCommitted, b.setPointInTime, b.copy, b.markSuspect, b.finish} {
		if step == nil {
			continue
		}
		if err := step(); err != nil {
			return total, err
		}
	}
	return total, nil
}

func (b *backup) add(disk *Disk, to Target) (err error) {
	d, size := &diskBackup{Target: to, b: b}, disk.Size()
	if err = to.Truncate(size); err == nil && b.Baseline != nil {
		d.baseline, err = b.Baseline(disk.number)
	}
	if err != nil {
		return err
	}
	d.pass = b.s.newPass(disk, d.baseline == nil, nil)
	d.pass.VerifyOnly = b.Sequel != nil && d.baseline == nil // the guest has no off-site copy until this ends
	d.view = b.newView(disk, size, d.pass.Needed())
	if b.disks = append(b.disks, d); d.pass.Size() != size {
		return errors.New("it was resized: run the command again")
	}
	return nil
}

func (b *backup) newView(disk *Disk, size int64, needed *cbt.Bitmap) *DiskView {
	b.view.Memory.Add(memorySlots * cbt.BlockBytes)
	return b.view.add(disk, size, needed)
}

func (b *backup) plan() error {
	if err := b.s.Record().Sync(); err != nil {
		return err
	}
	for _, d := range b.disks {
		if previous := b.Sequel.previous(d); previous != nil {
			d.pass.PlanAfter(previous)
			continue
		}
		b.compared = true
		if err := d.pass.Plan(b.ctx, d.baseline); err != nil {
			return fmt.Errorf("find the changed blocks of disk %d: %w", d.view.disk.number, err)
		}
	}
	return nil
}

// awaitCommitted dates the backup. A replica's disks lag behind the epochs that it has acknowledged, so it waits for these.
func (b *backup) awaitCommitted() error {
	b.asOf = time.Now()
	return b.s.awaitApplied(b.ctx)
}

func (s *Store) awaitApplied(ctx context.Context) error {
	applied := make(chan struct{})
	go func() {
		defer close(applied)
		_ = s.Applied()() // disks that have failed are worth a last backup
	}()
	select {
	case <-applied:
	case <-ctx.Done(): // the epochs may be waiting for disk space
	}
	return context.Cause(ctx)
}

func (b *backup) setPointInTime() error {
	for _, d := range b.disks {
		d.pass.Checkpoint()
	}
	return b.setPointInTimeWith(func(d *diskBackup) *cbt.Bitmap { return d.pass.Written() })
}

// setPointInTimeWith calls written for each disk while writes are blocked. written returns the blocks that were written
// since just before this call.
func (b *backup) setPointInTimeWith(written func(*diskBackup) *cbt.Bitmap) error {
	if b.Frozen != nil {
		if err := b.Frozen.Freeze(); err != nil {
			return err
		}
	}
	recent, err := b.beginPreserving(written)
	for attempt := 1; errors.Is(err, errLate) && attempt < gateAttempts; attempt++ {
		throttle.Sleep(b.ctx, gateTime/5) // lets the writes through that have waited
		recent, err = b.beginPreserving(written)
	}
	if err == nil && b.After != nil {
		err = b.After()
	}
	if err != nil || b.Frozen == nil {
		return err
	}
	for i, d := range b.disks {
		if err := d.view.rewind(recent[i], b.Frozen); err != nil {
			return err
		}
	}
	return b.Frozen.Thaw()
}

// beginPreserving starts copy-before-write on all disks at one instant. It returns what was written since Fix.
func (b *backup) beginPreserving(written func(*diskBackup) *cbt.Bitmap) (recent []*cbt.Bitmap, err error) {
	err = b.s.gate.hold(b.ctx, func(context.Context) error {
		if b.s.inconsistent.Load() {
			return ErrInconsistent
		}
		for _, d := range b.disks {
			recent = append(recent, written(d))
		}
		b.view.BeginNow()
		return nil
	})
	return recent, err
}

func (b *backup) copy() error {
	for _, d := range b.disks {
		b.all += d.pass.Needed().Count() * cbt.BlockBytes
	}
	b.advance(0)
	for _, d := range b.disks {
		if err := d.pass.Copy(b.ctx, d.view, d); err != nil {
			return fmt.Errorf("back up disk %d: %w", d.view.disk.number, cmp.Or(context.Cause(b.ctx), err))
		}
		d.view.close()
	}
	if b.compared { // a Follower runs every few seconds, and does not depend on the cache
		b.s.saveTracking(b.s.Base())
	}
	return nil
}

func (b *backup) advance(blocks int64) {
	if b.done += blocks * cbt.BlockBytes; b.Progress != nil {
		b.Progress(b.done, b.all)
	}
}

// Data passes blocks on to the target.
func (d *diskBackup) Data(data []byte, offset int64) error { return d.SummedData(data, offset, nil) }

// SummedData implements cbt.SummedTarget.
func (d *diskBackup) SummedData(data []byte, offset int64, sums []cbt.Sum) error {
	d.b.yielder.Yield()
	if err := cbt.Send(d.Target, data, offset, sums); err != nil {
		return err
	}
	first, end := cbt.Blocks(offset, int64(len(data)))
	d.b.advance(end - first)
	return nil
}

// markSuspect ignores a corrupt block that was not read: the previous backup has its good content. A reflink has no
// pass, and shares every block.
func (b *backup) markSuspect() error {
	for _, d := range b.disks {
		to, ok := d.Target.(Suspectable)
		damage := slices.DeleteFunc(d.view.disk.Damage(), func(o cbt.Damage) bool {
			return d.pass != nil && d.pass.Mismatches == 0 && o.Kind != cbt.Conflict && o.Kind != cbt.Lost
		})
		switch name := filepath.Base(d.view.disk.Name()); {
		case ok && len(damage) > 0:
			return to.MarkSuspect(fmt.Sprintf("%s, %v", name, damage[0]))
		case ok && d.pass != nil && d.pass.Mismatches > 0: // the guest has overwritten it since
			return to.MarkSuspect(name)
		}
	}
	return nil
}

func (b *backup) finish() error {
	if err := b.s.checkGenerations(); err != nil {
		return err
	}
	for _, d := range b.disks {
		if dated, ok := d.Target.(Dated); ok {
			dated.AsOf(b.asOf)
		}
		if err := d.Sync(); err != nil {
			return fmt.Errorf("make the backup durable: %w", err)
		}
	}
	return nil
}

// File is a Target that writes a raw image to a new file.
type File struct{ *os.File }

// holeBytes is the unit in which a File leaves holes.
const holeBytes = 16 << 10

// Data writes what is not zero. A new file holds zeros already.
func (f File) Data(data []byte, off int64) error {
	for piece := range slices.Chunk(data, holeBytes) {
		if !blockfile.IsZero(piece) {
			if _, err := f.WriteAt(piece, off); err != nil {
				return err
			}
		}
		off += holeBytes
	}
	return nil
}

// Zeros leaves a hole.
func (f File) Zeros(int64, int64) error { return nil }
