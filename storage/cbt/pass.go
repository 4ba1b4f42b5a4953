package cbt

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"
)

const (
	// readBlocks is how many blocks are read at once.
	readBlocks = 4
	// maxStride is how many blocks count as allocated after one probe, deep inside an extent.
	maxStride = 256
)

// Disk is the disk of a Tracker.
type Disk interface {
	io.ReaderAt
	Size() int64
	// NextData returns the first offset from this one on that may not be zero, or the size.
	NextData(offset int64) int64
}

// Baseline reads the checksums that the previous backup has for a segment.
type Baseline func(segment int64, into *Sums) error

// Target receives the blocks that may differ from the Baseline, in ascending order.
type Target interface {
	Data(data []byte, offset int64) error
	Zeros(offset, n int64) error
}

// SummedTarget is a Target that needs the blocks' checksums, and so saves computing them again.
type SummedTarget interface {
	// SummedData is Data with the Sum of each block, or with nil if the pass has computed none.
	SummedData(data []byte, offset int64, sums []Sum) error
}

// Send passes blocks to a target, with their checksums if it takes them.
func Send(to Target, data []byte, offset int64, sums []Sum) error {
	if summed, is := to.(SummedTarget); is {
		return summed.SummedData(data, offset, sums)
	}
	return to.Data(data, offset)
}

// Pass reads a disk once, and caches the checksums of what it reads. Call Plan, Checkpoint, then Copy, all from one
// goroutine.
type Pass struct {
	// ReadBytes counts what was read, and Mismatches the blocks that do not match their checksum and were not repaired.
	ReadBytes, Mismatches int64
	// Repair, if set, is called for each block that does not match its checksum. It may replace the data, and reports
	// whether it is now good.
	Repair func(block int64, data []byte, want Sum) bool
	// VerifyOnly makes Copy compute a checksum only where it can compare it, and leaves the others to a Refresh.
	VerifyOnly bool

	t              *Tracker
	disk           Disk
	size, blocks   int64
	compare        bool
	skipUnreadable bool

	written Bitmap // since NewPass or the last Checkpoint; guarded by t.mu
	zeroed  Bitmap // likewise; separate, so that trimming a hole does not make the pass read it
	read    Bitmap // the blocks to read
	covered Bitmap // these, and those that match the baseline; the rest is zero
}

// NewPass begins a pass; Close must follow. With compare it reads all data, and so checks the cache.
// Sync the disk after this and before Plan: a file system may report unsynced data as a hole.
func (t *Tracker) NewPass(disk Disk, compare bool) *Pass {
	p := &Pass{t: t, disk: disk, compare: compare}
	t.mu.Lock()
	defer t.mu.Unlock()
	p.size = disk.Size()
	_, p.blocks = Blocks(0, p.size)
	t.passes = append(t.passes, p)
	return p
}

// Close ends the pass.
func (p *Pass) Close() {
	p.t.mu.Lock()
	defer p.t.mu.Unlock()
	p.t.passes = slices.DeleteFunc(p.t.passes, func(o *Pass) bool { return o == p })
}

// Size returns the size that the disk had when the pass began.
func (p *Pass) Size() int64 { return p.size }

// eachSegment calls fn for the segments that have data or cache entries.
func (p *Pass) eachSegment(ctx context.Context, fn func(segment int64) error) error {
	end := (p.blocks + SegmentBlocks - 1) / SegmentBlocks
	for segment := int64(0); segment < end && ctx.Err() == nil; segment++ {
		next := end
		if data := p.disk.NextData(segment * SegmentBytes); data < p.size {
			next = data / SegmentBytes
		}
		if segment = p.t.nextCached(segment, next); segment == end {
			break
		}
		if err := fn(segment); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// lookUp fills in the checksums of a segment that are known without reading, and adds the other blocks to missing.
func (p *Pass) lookUp(segment int64, sums *Sums, missing *Bitmap) {
	p.t.entries(segment*SegmentBlocks, sums[:])
	allocated := Allocated(p.disk.NextData)
	for block := segment * SegmentBlocks; block < min((segment+1)*SegmentBlocks, p.blocks); block++ {
		switch entry := sums.At(block); {
		case *entry == unknown && allocated(block), *entry != unknown && p.compare:
			missing.Add(block, block+1)
		case *entry == zeroEntry:
			*entry = Sum{}
		}
	}
}

// Allocated returns a function that reports, for ascending blocks, whether each may hold data. It probes less often the
// longer an extent lasts. SEEK_HOLE would be exact, but scans all following extents while writes wait for the inode.
func Allocated(nextData func(offset int64) int64) func(block int64) bool {
	var from, until, run int64 // [from, until) counts as data
	return func(block int64) bool {
		if block >= until {
			if from = nextData(block*BlockBytes) / BlockBytes; from != until {
				run = 0
			}
			stride := min(1+run/8, maxStride)
			until, run = from+stride, run+stride
		}
		return block >= from
	}
}

// Plan finds the blocks to read, without reading any. With a nil baseline, Copy reports the entire disk.
func (p *Pass) Plan(ctx context.Context, baseline Baseline) error {
	now, before := new(Sums), new(Sums)
	return p.eachSegment(ctx, func(segment int64) error {
		if baseline != nil {
			if err := baseline(segment, before); err != nil {
				return err
			}
		}
		p.lookUp(segment, now, &p.read)
		first, end := segment*SegmentBlocks, min((segment+1)*SegmentBlocks, p.blocks)
		if baseline != nil {
			p.covered.Add(first, end)
		}
		for block := first; block < end; block++ {
			switch *now.At(block) {
			case *before.At(block):
			case Sum{}:
				p.covered.Remove(block)
			default:
				p.read.Add(block, block+1)
			}
		}
		return nil
	})
}

// PlanAfter is Plan for a target that has what a previous pass has copied. That pass must still be open, and have the
// same size.
func (p *Pass) PlanAfter(previous *Pass) {
	var zeroed Bitmap
	p.t.mu.Lock()
	p.read.Union(&previous.written)
	zeroed.Union(&previous.zeroed)
	p.t.mu.Unlock()
	p.covered.Add(0, p.blocks)
	allocated := Allocated(p.disk.NextData)
	for block := range zeroed.All() {
		if allocated(block) {
			p.read.Add(block, block+1)
		} else {
			p.covered.Remove(block)
		}
	}
}

// Checkpoint adds the blocks written since NewPass or the last Checkpoint to those to read. What Copy reads must be no
// older than the last Checkpoint, and may differ from the disk at that time only in the blocks of a later Written.
func (p *Pass) Checkpoint() {
	p.t.mu.Lock()
	written, zeroed := p.written, p.zeroed
	p.written, p.zeroed = Bitmap{}, Bitmap{}
	p.t.mu.Unlock()
	p.read.Union(&written)
	p.read.addCommon(&zeroed, &p.covered)
}

// Written returns the blocks written since the last Checkpoint, and adds them to those to read. They will not be
// cached.
func (p *Pass) Written() *Bitmap {
	var written Bitmap
	p.t.mu.Lock()
	written.Union(&p.written)
	written.addCommon(&p.zeroed, &p.covered)
	written.addCommon(&p.zeroed, &p.read)
	p.t.mu.Unlock()
	p.read.Union(&written)
	return &written
}

// Needed returns the blocks that Copy reads. Plan, Checkpoint and Written change them.
func (p *Pass) Needed() *Bitmap { return &p.read }

// Copy reads the needed blocks in ascending order, and sends them and the ranges that are zero to a target.
func (p *Pass) Copy(ctx context.Context, from io.ReaderAt, to Target) error {
	p.covered.Union(&p.read)
	var next int64 // the target has everything before this block
	zeroUntil := func(end int64) error {
		for first, until := range p.covered.Gaps(next, end) {
			if err := to.Zeros(first*BlockBytes, min(until*BlockBytes, p.size)-first*BlockBytes); err != nil {
				return err
			}
		}
		return nil
	}
	err := p.readAll(ctx, &p.read, from, false, func(first int64, data []byte, sums []Sum) error {
		if err := zeroUntil(first); err != nil {
			return err
		}
		_, next = Blocks(first*BlockBytes, int64(len(data)))
		return Send(to, data, first*BlockBytes, sums)
	})
	if err != nil {
		return err
	}
	p.completed()
	return zeroUntil(p.blocks)
}

var readBuffers = sync.Pool{New: func() any { return new([readBlocks * BlockBytes]byte) }}

// readAll reads blocks and caches their checksums. An inactive tracker computes these only with wantSums.
func (p *Pass) readAll(ctx context.Context, blocks *Bitmap, from io.ReaderAt, wantSums bool, fn func(first int64, data []byte, sums []Sum) error) error {
	buf := readBuffers.Get().(*[readBlocks * BlockBytes]byte)
	defer readBuffers.Put(buf)
	for first, end := range blocks.Runs(readBlocks) {
		if ctx.Err() != nil {
			break
		}
		data := buf[:min(end*BlockBytes, p.size)-first*BlockBytes]
		if n, err := from.ReadAt(data, first*BlockBytes); n < len(data) {
			if p.skipUnreadable {
				continue
			}
			return fmt.Errorf("read at byte %d: %w", first*BlockBytes, cmp.Or(err, io.ErrUnexpectedEOF))
		}
		p.ReadBytes += int64(len(data))
		var sums []Sum
		if wantSums || p.t.active.Load() && (!p.VerifyOnly || p.hasEntries(first, end)) {
			for block := range slices.Chunk(data, BlockBytes) {
				sums = append(sums, SumOf(block))
			}
			for block, want := range p.t.store(p, first, sums) {
				if !wantSums {
					sums = nil // a repair changes the data
				}
				rest := data[(block-first)*BlockBytes:]
				if p.Repair == nil || !p.Repair(block, rest[:min(len(rest), BlockBytes)], want) {
					p.Mismatches++
				}
			}
		}
		if err := fn(first, data, sums); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// hasEntries reports whether any of up to readBlocks blocks has a cached checksum.
func (p *Pass) hasEntries(first, end int64) bool {
	var entries, none [readBlocks * SumBytes]byte
	p.t.entries(first, entries[:(end-first)*SumBytes])
	return entries != none
}

// completed records that the pass has covered the entire disk.
func (p *Pass) completed() {
	if p.compare {
		p.t.io.Lock()
		defer p.t.io.Unlock()
		p.t.header.Compared = time.Now().Unix()
	}
}

// Sums returns the checksums of a segment, and reads the blocks that have none. Those of blocks that are written during
// the pass are arbitrary. pace is called after each read.
func (p *Pass) Sums(ctx context.Context, segment int64, into *Sums, pace func()) error {
	var missing Bitmap
	p.lookUp(segment, into, &missing)
	return p.readAll(ctx, &missing, p.disk, true, func(first int64, _ []byte, sums []Sum) error {
		for i, sum := range sums {
			*into.At(first + int64(i)) = sum
		}
		pace()
		return nil
	})
}

// Refresh computes the missing checksums of the entire disk.
func (p *Pass) Refresh(ctx context.Context, pace func()) error {
	sums := new(Sums)
	err := p.eachSegment(ctx, func(segment int64) error {
		pace()
		return p.Sums(ctx, segment, sums, pace)
	})
	if err == nil {
		p.completed()
	}
	return err
}

// MismatchFault names Mismatches in the event log.
const MismatchFault = "damaged disk data"

// MismatchError explains a number of Mismatches.
type MismatchError int64

func (n MismatchError) Error() string {
	return fmt.Sprintf("%d KiB of the disks do not match their checksums on this host, and no good copy is available: "+
		"check the storage, and whether another program writes to the disks", n*BlockBytes>>10)
}
