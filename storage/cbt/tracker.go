package cbt

import (
	"errors"
	"fmt"
	"iter"
	"math"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// CompareInterval is how often all cached checksums are compared with the disk.
const CompareInterval = 30 * 24 * time.Hour

// Tracker is the checksum cache of one disk. It is inactive until Enable, and again after any error: every block is
// unknown then. Its methods are safe for concurrent use. The zero value never becomes active.
type Tracker struct {
	active atomic.Bool
	idle   bool // from OpenIdle

	io     sync.Mutex // guards the next two; writes to the disk never take it
	file   *cacheFile
	header header

	mu      sync.Mutex     // taken after io, and not held during I/O after Open
	stale   Bitmap         // written blocks that may still have an entry in the file
	cached  map[int64]bool // the segments that may have entries; changed under both locks
	writing [][2]int64     // the blocks [first, end) of each write in progress
	passes  []*Pass

	position  Position
	damage    []Damage
	restoring int64         // the block that Restore writes
	restored  chan struct{} // closed when it is done; nil if it is not running
}

// Recovery holds the byte ranges that were written since a base, according to the write-intent record.
type Recovery struct {
	Base    [16]byte // zero if the record has no base
	Written iter.Seq2[int64, int64]
}

// Open takes ownership of a file from OpenFile, or nil. Call it before the disk is written to. It empties a cache that
// it can't trust.
func (t *Tracker) Open(f *os.File, stamp Stamp, r Recovery) {
	info, err := f.Stat()
	if err != nil {
		f.Close()
		return
	}
	t.io.Lock()
	defer t.io.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.file = (&cacheFile{f}); info.Size() > 0 && !t.load(t.file, stamp, r) && f.Truncate(0) == nil {
		_ = f.Sync() // if the old content reappears, it fails the same checks again
	}
}

func (t *Tracker) load(f *cacheFile, stamp Stamp, r Recovery) bool {
	h, valid := f.readHeader()
	var scrub scrubState
	f.readRecord(&scrub, scrubStateAt)
	t.position = scrub.Position
	var err error
	switch t.cached, err = f.segments(); {
	case !valid || err != nil:
		return false
	case h.Closed != Sum{}:
		if !f.closedWith(h).matches(stamp) {
			return false
		}
		if !t.idle {
			if h.Closed, h.Bases = (Sum{}), [2][16]byte{r.Base}; f.commit(h) != nil {
				return false
			}
		}
	case r.Base == [16]byte{} || !slices.Contains(h.Bases[:], r.Base):
		return false
	default:
		for offset, n := range r.Written {
			t.markStale(Blocks(offset, n))
		}
	}
	t.header = h
	t.damage = slices.DeleteFunc(scrub.Damage[:], func(d Damage) bool { return !d.valid() })
	for _, d := range t.damage {
		if block := d.Offset / BlockBytes; t.stale.Has(block) {
			t.loseChecksums(block, block+1)
		}
	}
	t.active.Store(true)
	return true
}

// Enable starts an empty cache, unless the tracker is active.
func (t *Tracker) Enable() error {
	t.io.Lock()
	defer t.io.Unlock()
	if t.active.Load() {
		return nil
	}
	if t.file == nil {
		return errors.New("the file for changed block tracking could not be opened when the disk was")
	}
	t.header = header{Magic: magic, Compared: time.Now().Unix()}
	err := t.file.Truncate(0)
	if err == nil {
		err = t.file.commit(t.header)
	}
	if err != nil {
		return fmt.Errorf("enable changed block tracking: %w", err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cached = map[int64]bool{}
	t.loseChecksums(0, math.MaxInt64)
	t.active.Store(true)
	return nil
}

// Active reports whether checksums are being cached.
func (t *Tracker) Active() bool { return t.active.Load() }

// Disable drops the cache, as after a disk error. It does no I/O: the file is still right for the bases that it names.
func (t *Tracker) Disable() { t.active.Store(false) }

// succeeded disables the tracker after an error of its file.
func (t *Tracker) succeeded(err error) bool {
	if err != nil {
		t.Disable()
	}
	return err == nil
}

// BeginWrite must be called before a range is written or zeroed.
func (t *Tracker) BeginWrite(offset, n int64) {
	first, end := Blocks(offset, n)
	t.mu.Lock()
	defer t.mu.Unlock()
	for t.restored != nil && first <= t.restoring && t.restoring < end {
		done := t.restored
		t.mu.Unlock()
		<-done
		t.mu.Lock()
	}
	t.writing = append(t.writing, [2]int64{first, end})
	t.markStale(first, end)
}

// EndWrite must follow, also if the write has failed.
func (t *Tracker) EndWrite(offset, n int64, zeroed bool) {
	first, end := Blocks(offset, n)
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.Index(t.writing, [2]int64{first, end})
	t.writing = slices.Delete(t.writing, i, i+1)
	t.overwriteDamage(offset, n)
	for _, p := range t.passes {
		if zeroed {
			p.zeroed.Add(first, min(end, p.blocks))
		} else {
			p.written.Add(first, min(end, p.blocks))
		}
	}
}

func (t *Tracker) markStale(first, end int64) {
	t.loseChecksums(first, end)
	for segment := first / SegmentBlocks; segment*SegmentBlocks < end; segment++ {
		if t.cached[segment] {
			t.stale.Add(max(first, segment*SegmentBlocks), min(end, (segment+1)*SegmentBlocks))
		}
	}
}

// Save makes the cache durable, and valid for a base of the write-intent record. The record must already be tracking
// writes for that base.
func (t *Tracker) Save(base [16]byte) {
	t.io.Lock()
	defer t.io.Unlock()
	if !slices.Contains(t.header.Bases[:], base) {
		t.header.Bases = [2][16]byte{base, t.header.Bases[0]}
	}
	t.save()
}

func (t *Tracker) save() {
	t.mu.Lock()
	stale := t.stale
	t.stale = Bitmap{}
	t.mu.Unlock()
	if t.active.Load() && t.succeeded(t.file.erase(&stale)) {
		t.writeScrubState()
		t.succeeded(t.file.commit(t.header))
	}
}

// Close closes the file. Given the stamp of a durable disk that is no longer being written, it saves the cache first.
func (t *Tracker) Close(stamp Stamp) {
	t.io.Lock()
	defer t.io.Unlock()
	if t.header.Closed = stamp.Exact; stamp != (Stamp{}) && t.active.Load() {
		_ = t.file.writeRecord(stamp, stampAt) // without it only the same file matches
		t.save()
	}
	if t.Disable(); t.file != nil {
		t.file.Close()
	}
	t.file = nil
}

// CompareDue reports whether it is time for a full comparison.
func (t *Tracker) CompareDue(now time.Time) bool {
	t.io.Lock()
	defer t.io.Unlock()
	return now.Sub(time.Unix(t.header.Compared, 0)).Abs() >= CompareInterval
}

// entries reads the valid entries from a block on.
func (t *Tracker) entries(first int64, into []byte) {
	t.io.Lock()
	defer t.io.Unlock()
	t.readValid(first, into)
}

func (t *Tracker) readValid(first int64, into []byte) {
	if !t.active.Load() || !t.succeeded(t.file.readEntries(into, first)) {
		clear(into)
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for block := range t.stale.Within(first, first+int64(len(into)/SumBytes)) {
		clear(into[(block-first)*SumBytes:][:SumBytes])
	}
}

// nextCached returns the first segment in [from, end) that may have entries, or else end.
func (t *Tracker) nextCached(from, end int64) int64 {
	t.io.Lock()
	defer t.io.Unlock()
	for from < end && !t.cached[from] {
		from++
	}
	return from
}

// store caches the sums of blocks that a pass has read, except those written meanwhile. A valid entry that differs stays,
// and is returned by block.
func (t *Tracker) store(p *Pass, first int64, sums []Sum) (mismatches map[int64]Sum) {
	t.io.Lock()
	defer t.io.Unlock()
	entries := make([]byte, len(sums)*SumBytes)
	if !t.active.Load() || !t.succeeded(t.file.readEntries(entries, first)) {
		return nil
	}
	if first+int64(len(sums)) == p.blocks && p.disk.Size() != p.size { // the last block may have become longer
		sums = sums[:len(sums)-1]
	}
	changed := false
	t.mu.Lock()
	for i, sum := range sums {
		block, entry := first+int64(i), (*Sum)(entries[i*SumBytes:])
		if p.written.Has(block) || p.zeroed.Has(block) || slices.ContainsFunc(t.writing, func(w [2]int64) bool { return w[0] <= block && block < w[1] }) {
			continue
		}
		t.cached[block/SegmentBlocks] = true
		if sum == (Sum{}) {
			sum = zeroEntry
		}
		if !t.stale.Remove(block) && *entry != unknown && *entry != sum {
			if mismatches == nil {
				mismatches = map[int64]Sum{}
			}
			mismatches[block] = fromEntry(*entry)
			continue
		}
		*entry, changed = sum, changed || *entry != sum
	}
	t.mu.Unlock()
	if changed {
		t.succeeded(t.file.writeEntries(entries, first))
	}
	return mismatches
}
