package writeintent

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
)

// RegionBytes is the granularity of write tracking: coarse enough that a guest rarely waits for the record, and fine
// enough that a region is compared quickly.
const RegionBytes = 4 << 20

const (
	// stampInterval is the maximum age of the durable stamp when a disk is written.
	stampInterval = 30 * time.Second
	// stampSlack is how long after the stamp a process that crashed may have written to the disks.
	stampSlack = 2 * stampInterval
	// premarkRegions is the number of extra regions marked when writes continue from a marked region into the next,
	// because such writes are mostly sequential.
	premarkRegions = 7
)

// Config describes the disks that a record tracks.
type Config struct {
	Sizes []int64 // disk sizes in bytes
	// RegionBytes is the region size. If it is 0, the constant RegionBytes is used.
	RegionBytes int64
	// Identity stays the same as long as the disks are the same files.
	Identity [16]byte
	// LastWrite describes the most recent write to any of the disks.
	LastWrite
	// Exits are times by which every earlier holder of the disks had exited, such as the host's boot time. They shorten
	// stampSlack.
	Exits []time.Time
	// DistrustReason, if not empty, is a reason to distrust the record regardless of its content.
	DistrustReason string
	// TrustDevices is true if nothing else writes to the block devices, so that a closed record stays valid when their
	// write counters are reset.
	TrustDevices bool
	// Now is the clock that Written refers to. It defaults to time.Now.
	Now func() time.Time
}

// LastWrite describes the most recent write to the disks.
type LastWrite struct {
	// Written is the time of the last write to the disks that are files.
	Written time.Time
	// Devices summarizes the kernel's write counters for the disks that are block devices, which have no modification
	// time. It is zero if there are no such disks.
	Devices [16]byte
	// Uncounted is true if the kernel keeps no counters for one of the devices.
	Uncounted bool
	// Touched is true if any of the counters is nonzero.
	Touched bool
}

// Record is an open write-intent record. A nil Record tracks nothing. Its methods are safe for concurrent use.
type Record struct {
	f File

	layoutMu sync.RWMutex // held for writing, together with mu, while disks grow
	cfg      Config
	first    []int // index of each disk's first word in the bitmaps
	hot      []atomic.Uint64

	idle    atomic.Bool  // Mark is a no-op: there is no base, and none is pending
	stamped atomic.Int64 // Unix time of the last stamp in ns; 0 if none since Open

	pendingMu sync.Mutex
	pending   []bitRange // ranges of callers waiting for mu; one sync serves them all

	mu           sync.Mutex
	base         checkpoint.BaseID // zero if there is none
	why          string            // why there is no base
	marked       []uint64          // regions written since base; durable
	next         checkpoint.BaseID // the pending base; zero if there is none
	nextMarked   []uint64          // regions written since Begin; in memory only
	frozenReason string            // why no new base can be created
	// uncertain is true if the file may differ from the record in memory. The file must then be invalidated before any
	// write to a region that is not in safe.
	uncertain  bool
	safe       []uint64
	area       int
	generation uint64
	moving     bool         // Grow has invalidated the file, and will write the regions marked meanwhile
	moved      map[int]bool // the sectors that hold those regions

	spareAreaMu sync.Mutex // guards the inactive area; acquired before the other locks
	blank       []uint64   // what Prepare wrote to that area, or nil
}

// bitRange is an inclusive range of bits. end is the last bit of the disk that contains it.
type bitRange struct{ from, to, end int }

// Open reads the record in f. An empty file yields a record without a base. If the record is invalid, Base returns the
// reason.
func Open(f File, cfg Config) *Record {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	r := &Record{cfg: cfg, f: f}
	words := r.computeLayout()
	r.marked, r.hot = newBitmap[uint64](words), newBitmap[atomic.Uint64](words)
	err := r.read()
	if cfg.DistrustReason != "" && !errors.Is(err, errNone) {
		err = errors.New(cfg.DistrustReason)
	}
	switch {
	case errors.Is(err, errNone):
		r.why = err.Error()
	case err != nil:
		r.why, r.base, r.uncertain = err.Error(), checkpoint.BaseID{}, true
		_ = r.invalidate(r.why) // on failure, this is retried before the first write
	}
	r.updateHot()
	return r
}

// computeLayout computes each disk's offset in the bitmaps and returns the length of a bitmap in words.
func (r *Record) computeLayout() (words int) {
	if r.cfg.RegionBytes == 0 {
		r.cfg.RegionBytes = RegionBytes
	}
	r.first = nil
	for _, size := range r.cfg.Sizes {
		r.first = append(r.first, words)
		words += int((size + r.cfg.RegionBytes*64 - 1) / (r.cfg.RegionBytes * 64))
	}
	return words
}

// Base returns the record's base, or the reason why it has none.
func (r *Record) Base() (checkpoint.BaseID, string) {
	if r == nil {
		return checkpoint.BaseID{}, "no record is kept"
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.base, r.why
}

// Since returns the regions written since base id. If the record does not go back to id, the result has a zero Base and
// gives the reason in Why.
func (r *Record) Since(id checkpoint.BaseID) *checkpoint.DiskChanges {
	if r == nil {
		return &checkpoint.DiskChanges{Why: "no record is kept"}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var set []uint64
	switch {
	case len(r.marked) > checkpoint.MaxRegionWords:
		return &checkpoint.DiskChanges{Why: "the disks are larger than a record of written regions can be"}
	case id.IsZero():
		return &checkpoint.DiskChanges{Why: "the other copy has no record"}
	case id == r.base:
		set = r.marked
	case id == r.next: // the peer has adopted it, but its reply was lost
		set = r.nextMarked
	case r.base.IsZero():
		return &checkpoint.DiskChanges{Why: r.why}
	default:
		return &checkpoint.DiskChanges{Why: "the records of the two copies begin at different times"}
	}
	m := &checkpoint.DiskChanges{Base: id, RegionBytes: uint32(r.cfg.RegionBytes)}
	for i, from := range r.first {
		to := len(set)
		if i+1 < len(r.first) {
			to = r.first[i+1]
		}
		m.Disks = append(m.Disks, append([]uint64(nil), set[from:to]...))
	}
	return m
}

// Mark durably marks a range, and must be called before the range is written. An error means that the record could be
// neither updated nor invalidated: the write must not proceed, but may be retried.
func (r *Record) Mark(disk int, offset, n int64) error {
	if r == nil || r.idle.Load() {
		return nil
	}
	r.layoutMu.RLock()
	defer r.layoutMu.RUnlock()
	w, ok := r.rangeOf(disk, offset, n)
	if !ok {
		return nil
	}
	if r.isHot(w) && r.cfg.Now().UnixNano()-r.stamped.Load() < int64(stampInterval) {
		return nil
	}
	r.enqueue(w)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stamp()
	r.updateHotWords(w.from/64, w.to/64+1) // Grow may not have reached these words yet
	if r.isHot(w) {
		return nil
	}
	r.pendingMu.Lock()
	ranges := append(r.pending, w) // another caller may have dequeued this range and failed
	r.pending = nil
	r.pendingMu.Unlock()
	return r.mark(ranges)
}

// Expect announces a write without waiting for I/O. The next Mark that needs an fsync records this range too.
func (r *Record) Expect(disk int, offset, n int64) {
	if r == nil || r.idle.Load() || !r.layoutMu.TryRLock() {
		return
	}
	defer r.layoutMu.RUnlock()
	if w, ok := r.rangeOf(disk, offset, n); ok && !r.isHot(w) {
		r.enqueue(w)
	}
}

func (r *Record) enqueue(w bitRange) {
	r.pendingMu.Lock()
	defer r.pendingMu.Unlock()
	r.pending = append(r.pending, w)
}

// rangeOf returns the regions that cover a byte range, or false if it is empty or outside the disk. The caller must
// hold r.layoutMu.
func (r *Record) rangeOf(disk int, offset, n int64) (bitRange, bool) {
	size, bits := r.cfg.Sizes[disk], r.first[disk]*64
	bit := func(at int64) int { return bits + int(at/r.cfg.RegionBytes) }
	return bitRange{from: bit(offset), to: bit(min(offset+n, size) - 1), end: bit(size - 1)}, n > 0 && offset >= 0 && offset < size
}

// mark marks ranges of regions. The caller must hold r.mu.
func (r *Record) mark(ranges []bitRange) error {
	if r.uncertain {
		if err := r.invalidate(r.why); err != nil {
			return err
		}
		r.updateHot()
	}
	extended := make([]bitRange, len(ranges))
	for i, w := range ranges {
		extended[i] = r.extend(w)
	}
	if !r.base.IsZero() {
		if err := r.addDurably(extended); err != nil {
			if err := r.invalidate("this host's record of written disk regions could not be written: " + err.Error()); err != nil {
				return err // the file still has its previous marks
			}
			r.updateHot()
		}
	}
	for i, w := range extended {
		if r.nextMarked != nil {
			set(r.nextMarked, ranges[i])
		}
		r.updateHotWords(w.from/64, w.to/64+1)
	}
	return nil
}

// addDurably adds ranges to r.marked and writes only the affected sectors. On error r.marked is unchanged. The caller
// must hold r.mu.
func (r *Record) addDurably(ranges []bitRange) error {
	before := map[int][]uint64{}
	for _, w := range ranges {
		for n := w.from / 64 / sectorWords; n <= w.to/64/sectorWords; n++ {
			if before[n] == nil {
				before[n] = slices.Clone(sectorOf(r.marked, n))
			}
		}
		set(r.marked, w)
	}
	maps.DeleteFunc(before, func(n int, words []uint64) bool { return slices.Equal(words, sectorOf(r.marked, n)) })
	if r.moving {
		for n := range before {
			r.moved[n] = true
		}
		return nil
	}
	err := r.writeSectors(r.area, r.generation, r.marked, slices.Sorted(maps.Keys(before)))
	if err != nil {
		for n, words := range before {
			copy(sectorOf(r.marked, n), words)
		}
	}
	return err
}

// extend adds to a range the regions that are likely to be written next.
func (r *Record) extend(w bitRange) bitRange {
	if w.from%64 == 0 || r.marked[(w.from-1)/64]&(1<<((w.from-1)%64)) == 0 {
		return w
	}
	w.to = min(w.to+premarkRegions, w.end)
	return w
}

func set(words []uint64, w bitRange) {
	for b := w.from; b <= w.to; b += 64 - b%64 {
		words[b/64] |= ^uint64(0) >> (63 - min(63, w.to-b)) << (b % 64)
	}
}

func (r *Record) isHot(w bitRange) bool {
	for b := w.from; b <= w.to; b++ {
		if r.hot[b/64].Load()&(1<<(b%64)) == 0 {
			return false
		}
	}
	return true
}

// updateHot recomputes r.hot, the set of regions for which Mark has nothing to do. The caller must hold r.mu.
func (r *Record) updateHot() { r.updateHotWords(0, len(r.hot)) }

func (r *Record) updateHotWords(from, end int) {
	for i := from; i < end; i++ {
		w := ^uint64(0)
		switch {
		case r.uncertain && r.safe == nil:
			w = 0
		case r.uncertain:
			w = r.safe[i]
		case !r.base.IsZero():
			w = r.marked[i]
		}
		if r.nextMarked != nil {
			w &= r.nextMarked[i]
		}
		if r.hot[i].Load() != w { // much cheaper than a store
			r.hot[i].Store(w)
		}
	}
	r.idle.Store(r.base.IsZero() && r.nextMarked == nil && !r.uncertain)
}

// Count returns the number of regions written since the base.
func (r *Record) Count() int {
	if r == nil {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return count(r.marked)
}

// Begin starts a new base and abandons any pending one. Writes that are in flight during the call, or have completed
// but are not yet in the stream, must be marked again afterwards. It returns false if no base can be created.
func (r *Record) Begin(id checkpoint.BaseID) bool {
	if r == nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.frozenReason != "" {
		return false
	}
	r.next, r.nextMarked = id, newBitmap[uint64](len(r.marked))
	r.updateHot()
	return true
}

// Carry marks regions in the pending base, on each disk only those from its entry in offsets onward. If regions is nil,
// it stands for all regions.
func (r *Record) Carry(regions *checkpoint.DiskChanges, offsets []int64) {
	r.layoutMu.RLock()
	defer r.layoutMu.RUnlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	for disk, offset := range offsets[:min(len(offsets), len(r.first))] {
		w, ok := r.rangeOf(disk, offset, r.cfg.Sizes[disk])
		if !ok || r.nextMarked == nil {
			continue
		}
		if regions == nil || disk >= len(regions.Disks) {
			set(r.nextMarked, w)
			continue
		}
		first := int64(r.first[disk] * 64)
		end := int64(w.to+1) - first
		for at := regions.Next(disk, int64(w.from)-first, end); at < end; at = regions.Next(disk, at+1, end) {
			set(r.nextMarked, bitRange{from: int(first + at), to: int(first + at)})
		}
	}
}

// Prepare writes an empty bitmap for the next base, which for large disks is most of the work of Commit. It does not
// block Mark.
func (r *Record) Prepare() {
	if r == nil {
		return
	}
	r.spareAreaMu.Lock() // keeps the layout, area and generation stable
	defer r.spareAreaMu.Unlock()
	r.mu.Lock()
	words, uncertain := len(r.marked), r.uncertain
	r.mu.Unlock()
	if r.blank != nil || uncertain || words <= sectorWords {
		return
	}
	if blank := make([]uint64, words); r.writeArea(1-r.area, r.generation+1, blank, nil) == nil {
		r.blank = blank
	}
}

// Commit makes the pending base the record's base. The caller must have synced everything written to the disks before
// Begin. On error the record keeps its old base or has none.
func (r *Record) Commit(id checkpoint.BaseID) error {
	if r == nil {
		return nil
	}
	r.spareAreaMu.Lock()
	defer r.spareAreaMu.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	if id.IsZero() || r.next != id {
		return nil // the base was abandoned
	}
	nextMarked, blank := r.nextMarked, r.blank
	r.next, r.nextMarked, r.blank = checkpoint.BaseID{}, nil, nil
	defer r.updateHot()
	if r.uncertain {
		if err := r.invalidate(r.why); err != nil {
			return err
		}
	}
	now := r.cfg.Now()
	err := r.writeStamp(LastWrite{Written: now}, false)
	if err == nil {
		r.stamped.Store(now.UnixNano())
		err = r.writeArea(1-r.area, r.generation+1, nextMarked, blank)
	}
	if err != nil {
		return fmt.Errorf("begin a new record of written disk regions: %w", err)
	}
	if err := r.writeHeader(id, 1-r.area, r.generation+1); err != nil {
		// The file may now hold either the old or the new record.
		r.uncertain, r.safe = true, nextMarked
		return errors.Join(err, r.invalidate("a new record of written disk regions could not be begun: "+err.Error()))
	}
	r.area, r.generation = 1-r.area, r.generation+1
	r.base, r.why, r.marked = id, "", nextMarked
	return nil
}

// Abandon discards the pending base.
func (r *Record) Abandon() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.next, r.nextMarked = checkpoint.BaseID{}, nil
	r.updateHot()
}

// Freeze records that a disk has failed, so its content may be older than what was written to it. The current base
// stays valid, but no new one can be created.
func (r *Record) Freeze(why string) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.frozenReason == "" {
		r.frozenReason = why
	}
	r.next, r.nextMarked = checkpoint.BaseID{}, nil
	r.updateHot()
}

// invalidate invalidates the record by durably clearing its base. The caller must hold r.mu.
func (r *Record) invalidate(why string) error {
	err := r.writeHeader(checkpoint.BaseID{}, r.area, r.generation)
	if err != nil && r.truncate() != nil {
		return fmt.Errorf("make the record of written disk regions void: %w", err)
	}
	r.base, r.why, r.uncertain, r.safe = checkpoint.BaseID{}, why, false, nil
	clear(r.marked)
	return nil
}

// stamp durably records, before a disk write, that Pollux is the writer. Without a stamp the record is distrusted
// later, which is safe, so an error does not fail the write. The caller must hold r.mu.
func (r *Record) stamp() {
	now := r.cfg.Now()
	if now.UnixNano()-r.stamped.Load() < int64(stampInterval) {
		return
	}
	if !r.base.IsZero() && !r.uncertain {
		_ = r.writeStamp(LastWrite{Written: now}, false)
	}
	r.stamped.Store(now.UnixNano())
}

// Close records the last write to the disks. Any later change to them invalidates the record.
func (r *Record) Close(last LastWrite) error {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.base.IsZero() || r.uncertain || r.stamped.Load() == 0 {
		return nil
	}
	return r.writeStamp(last, true)
}

// Invalidate gives up the base, because the disks were written without Mark.
func (r *Record) Invalidate(why string) error {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	defer r.updateHot()
	r.next, r.nextMarked, r.uncertain = checkpoint.BaseID{}, nil, true
	return r.invalidate(why)
}
