package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/vmm/blockfile"
	"github.com/pollux-ha/pollux/vmm/courtesy"
)

const (
	chunkBytes = 1 << chunkBits
	// backupPiece is how much of a disk is read at once, and backupUnit what its beginning is a multiple of: whoever compares a disk with an earlier
	// copy of it does that in units of this size.
	backupPiece = 1 << 20
	backupUnit  = 1 << 16
	// backupLast is how much is copied while writes wait. It comes from memory mostly, where it has just been written, and goes to memory.
	backupLast = 8 << 20
	// backupRounds is how often in a row a round may leave hardly less to copy than the one before.
	backupRounds = 5
)

var (
	// ErrBackupRuns says that the disks are being copied already.
	ErrBackupRuns = errors.New("the guest's disks are being backed up already")
	// ErrNotWhole says that a copy is being overwritten: its blocks are of different moments.
	ErrNotWhole = errors.New("this host's copy of the guest's disks is synchronizing: back up the other one, or wait until the guest is protected")
	// ErrTooBusy says that a backup never came to an end.
	ErrTooBusy = errors.New("the guest writes faster than the backup can copy: use faster backup storage, or retry when the guest is less busy")
)

// Target takes the copy of a disk.
type Target interface {
	// Truncate comes first, and says how large the disk is.
	Truncate(size int64) error
	// Data is what the disk has from off on. fresh: nothing was said of that place before.
	Data(data []byte, off int64, fresh bool) error
	// Zeros says that the disk has nothing else there. Nothing was said of that place before.
	Zeros(off, bytes int64) error
	// Sync comes last: the copy is as it is to be.
	Sync() error
}

// Backup copies the disks to targets as of one moment, while a guest or its primary writes to them. They get what a loss of power at that
// moment would have left. to has one for each disk; nil leaves one out. tell, which may be nil, hears how many bytes have been gone
// through, of how many. After an error they are of no use.
func (s *Store) Backup(ctx context.Context, to []Target, tell func(done, all int64)) error {
	return s.backUp(ctx, to, tell, (*backup).last)
}

// backUp copies the disks until little is left, which last copies as of one moment.
func (s *Store) backUp(ctx context.Context, to []Target, tell func(done, all int64), last func(*backup, []chunk) (more []chunk, err error)) error {
	disks := s.Disks()
	if len(to) != len(disks) {
		return fmt.Errorf("%d targets for a backup of %d disks", len(to), len(disks))
	}
	sizes := sizesOf(disks) // the daemon discards the backup if a disk is added or grows meanwhile
	if !s.gate.follow(sizes) {
		return ErrBackupRuns
	}
	defer s.gate.forget()
	if s.torn.Load() {
		return ErrNotWhole
	}
	// Before that, a range that is reported as a hole may hold data (blockfile.NextData). What is written later is copied again.
	if err := s.Record().Sync(); err != nil {
		return err
	}
	runtime.LockOSThread() // whose waits for a processor are counted
	defer runtime.UnlockOSThread()
	b := s.newBackup(ctx, disks, to, sizes)
	if err := b.everything(tell); err != nil {
		return err
	}
	if err := b.near(); err != nil {
		return err
	}
	var rounds rounds
	for todo := b.changed(); ; {
		var late error
		if len(todo)*chunkBytes <= backupLast/2 {
			more, err := last(b, todo)
			if err != nil && !errors.Is(err, errLate) {
				return err
			}
			if err == nil && more == nil {
				break
			}
			todo, late = more, err
		}
		before := len(todo)
		for _, c := range todo {
			if err := b.again(c); err != nil {
				return err
			}
		}
		todo = b.changed()
		if err := rounds.end(before, len(todo), late); err != nil {
			return err
		}
	}
	if err := ctx.Err(); err != nil { // changed may not have waited
		return fmt.Errorf("end the backup: %w", err)
	}
	for _, f := range to {
		if f == nil {
			continue
		}
		if d, dated := f.(Dated); dated {
			d.AsOf(b.asOf)
		}
		if err := f.Sync(); err != nil {
			return fmt.Errorf("make the backup durable: %w", err)
		}
	}
	return nil
}

// rounds counts those in a row that have brought a backup no nearer to its end.
type rounds int

// end judges a round, by how many chunks it had to copy and how many there are now. late is why the moment of the backup has not come about in it. A
// disk may be slow just then, and all that was copied in hours must not be lost by that.
func (r *rounds) end(before, now int, late error) error {
	if late == nil && now <= before*7/8 {
		*r = 0
		return nil
	}
	if *r++; *r < backupRounds {
		return nil
	}
	return cmp.Or(late, ErrTooBusy)
}

// backup is one under way.
type backup struct {
	s     *Store
	disks []*Disk
	to    []Target
	sizes []int64 // of the disks
	ctx   context.Context
	rest  *courtesy.Worker
	buf   []byte
	asOf  time.Time // see Dated
}

func (s *Store) newBackup(ctx context.Context, disks []*Disk, to []Target, sizes []int64) *backup {
	return &backup{s: s, disks: disks, to: to, sizes: sizes, ctx: ctx, rest: courtesy.New(&courtesy.Thread{}, fencing.Boot), buf: make([]byte, backupPiece)}
}

// everything copies the disks once. What changes meanwhile is noted by the gate.
func (b *backup) everything(tell func(done, all int64)) error {
	var done, all int64
	for i, size := range b.sizes {
		if b.to[i] != nil {
			all += size
		}
	}
	for i, d := range b.disks {
		if b.to[i] == nil {
			continue
		}
		size := b.sizes[i]
		if err := b.to[i].Truncate(size); err != nil {
			return fmt.Errorf("allocate the backup of disk %d: %w", i, err)
		}
		for at := int64(0); at < size; {
			next := min(d.NextData(at), size) &^ (backupUnit - 1)
			next = max(next, at)
			if next > at {
				if err := b.to[i].Zeros(at, next-at); err != nil {
					return fmt.Errorf("write the backup of disk %d: %w", i, err)
				}
			}
			data := b.buf[:min(backupPiece, size-next)]
			if len(data) > 0 {
				if err := b.read(i, data, next); err != nil {
					return err
				}
				if err := b.put(chunk{i, next}, data, true); err != nil {
					return err
				}
			}
			done += next + int64(len(data)) - at
			at = next + int64(len(data))
			if tell != nil {
				tell(done, all)
			}
		}
	}
	return nil
}

// Waiting is a Target that has something to do shortly before the moment of the backup, such as to have the guest's file systems frozen.
type Waiting interface{ Near() error }

// near waits for such a target. The backup has all epochs that were committed by then.
func (b *backup) near() error {
	for _, t := range b.to {
		if w, waits := t.(Waiting); waits {
			if err := b.catchUp(); err != nil {
				return err
			}
			if err := w.Near(); err != nil {
				return err
			}
			return b.s.Settled()()
		}
	}
	return nil
}

// catchUp copies what has changed until little is left or the backlog stops shrinking. The first pass may have taken
// hours, and file systems must not stay frozen while its backlog is copied.
func (b *backup) catchUp() error {
	for before := math.MaxInt; ; {
		todo := b.changed()
		for _, c := range todo {
			if err := b.again(c); err != nil {
				return err
			}
		}
		if len(todo)*chunkBytes <= backupLast || len(todo) > before/8*7 {
			return nil
		}
		before = len(todo)
	}
}

// Dated is a Target that keeps the time of the backup. It is told before Sync.
type Dated interface {
	// AsOf says that the backup has all that was written or committed before a time. People are told that they lose only what came later.
	AsOf(time.Time)
}

// changed is what has been written since it was last asked. A replica's disks lag behind the epochs that it has acknowledged, so it waits for these.
func (b *backup) changed() []chunk {
	b.asOf = time.Now()
	applied := make(chan struct{})
	go func() {
		defer close(applied)
		_ = b.s.Settled()() // disks that have failed are worth a last backup
	}()
	select {
	case <-applied:
	case <-b.ctx.Done(): // the epochs may wait for room
	}
	return b.s.gate.take()
}

// again copies a chunk that has changed since it was copied.
func (b *backup) again(c chunk) error {
	if b.to[c.disk] == nil {
		return nil
	}
	data := b.chunk(c)
	if err := b.read(c.disk, data, c.offset); err != nil {
		return err
	}
	return b.put(c, data, false)
}

// piece is a chunk with what it held at the moment of the backup.
type piece struct {
	chunk
	data []byte
}

// moment is what was copied while nobody wrote.
type moment struct {
	todo   []chunk // all that had to be copied yet
	pieces []piece // what it held; nil: that is too much
	err    error
}

// last copies what is left, and what is written meanwhile, as of one moment. more is what there is to copy yet where that is too much, or where a disk
// was too slow (errLate).
func (b *backup) last(todo []chunk) (more []chunk, err error) {
	for _, c := range todo { // so that it is in memory when writes wait for it
		if err := b.read(c.disk, b.chunk(c), c.offset); err != nil {
			return nil, err
		}
	}
	var got chan moment
	var m moment
	err = b.s.gate.hold(b.ctx, func(ctx context.Context) error {
		got = make(chan moment, 1)
		go func() { got <- b.moment(todo) }() // a disk may hang just now
		select {
		case m = <-got:
			return m.err
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	})
	switch {
	case err == nil:
	case errors.Is(err, errLate) && got != nil:
		select {
		case m = <-got: // only it knows what was written since the last round
			return m.todo, cmp.Or(m.err, err)
		case <-b.ctx.Done():
			return nil, b.ctx.Err()
		}
	default:
		return todo, err
	}
	if m.pieces == nil {
		return m.todo, nil
	}
	// Only now, because files may hang, too.
	for _, p := range m.pieces {
		if err := b.put(p.chunk, p.data, false); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// moment reads what has to be copied yet. Nobody writes meanwhile.
func (b *backup) moment(todo []chunk) (m moment) {
	if b.s.torn.Load() {
		return moment{err: ErrNotWhole}
	}
	known := make(map[chunk]bool)
	for _, c := range slices.Concat(todo, b.s.gate.take()) {
		if !known[c] {
			known[c], m.todo = true, append(m.todo, c)
		}
	}
	if len(m.todo)*chunkBytes > backupLast {
		return m
	}
	m.pieces = []piece{}
	for _, c := range m.todo {
		if b.to[c.disk] == nil {
			continue
		}
		data := make([]byte, len(b.chunk(c)))
		if err := b.read(c.disk, data, c.offset); err != nil {
			return moment{err: err}
		}
		m.pieces = append(m.pieces, piece{c, data})
	}
	return m
}

// chunk is a buffer for a chunk, the last of which may be a part of one.
func (b *backup) chunk(c chunk) []byte {
	return b.buf[:min(chunkBytes, b.sizes[c.disk]-c.offset)]
}

func (b *backup) read(disk int, data []byte, offset int64) error {
	if n, err := b.disks[disk].ReadAt(data, offset); n < len(data) {
		if err == nil || errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return fmt.Errorf("back up disk %d at %d: %w", disk, offset, err)
	}
	return nil
}

func (b *backup) put(c chunk, data []byte, fresh bool) error {
	b.rest.GiveWay()
	if err := b.ctx.Err(); err != nil {
		return fmt.Errorf("back up disk %d: %w", c.disk, err)
	}
	if err := b.to[c.disk].Data(data, c.offset, fresh); err != nil {
		return fmt.Errorf("write the backup of disk %d: %w", c.disk, err)
	}
	return nil
}

// File is a Target: a new file, which gets the bytes of the disk as they are.
type File struct{ *os.File }

// Data writes what is not zero. A new file holds zeros already.
func (f File) Data(data []byte, off int64, fresh bool) error {
	for len(data) > 0 {
		n := min(chunkBytes, len(data))
		var err error
		switch {
		case !blockfile.IsZero(data[:n]):
			_, err = f.WriteAt(data[:n], off)
		case !fresh:
			if err = blockfile.Zero(f.File, off, int64(n), true); errors.Is(err, errors.ErrUnsupported) {
				_, err = blockfile.WriteZeros(f, off, int64(n))
			}
		}
		if err != nil {
			return err
		}
		off, data = off+int64(n), data[n:]
	}
	return nil
}

// Zeros leaves a hole.
func (f File) Zeros(int64, int64) error { return nil }
