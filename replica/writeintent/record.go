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
	// stampEvery is the maximum age of the durable stamp when a disk is written.
	stampEvery = 30 * time.Second
	// stampSlack is how long after the stamp a process that crashed may have written to the disks.
	stampSlack = 2 * stampEvery
	// ahead is the number of extra regions marked when writes continue from a marked region into the next, because such
	// writes are mostly sequential.
	ahead = 7
)

// Config describes the disks that a record tracks.
type Config struct {
	Sizes []int64 // disk sizes in bytes
	// RegionBytes is the region size. If it is 0, the constant RegionBytes is used.
	RegionBytes int64
	// Identity stays the same as long as the disks are the same files.
	Identity [16]byte
	// LastWrite describes the most recent write to any of the disks.
	Last
	// Exits are times by which every earlier holder of the disks had exited, such as the host's boot time. They shorten
	// stampSlack.
	Exits []time.Time
	// Doubt, if not empty, is a reason to distrust the record regardless of its content.
	Doubt string
	// TrustDevices is true if nothing else writes to the block devices, so that a closed record stays valid when their
	// write counters are reset.
	TrustDevices bool
	// Now is the clock that Written refers to. It defaults to time.Now.
	Now func() time.Time
}

// Last describes the most recent write to the disks.
type Last struct {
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

	laying sync.RWMutex // held for writing, together with mu, while disks grow
	cfg    Config
	first  []int // index of each disk's first word in the bitmaps
	hot    []atomic.Uint64

	idle    atomic.Bool  // Mark is a no-op: there is no base, and none is pending
	stamped atomic.Int64 // Unix time of the last stamp in ns; 0 if none since Open

	wishing sync.Mutex
	wishes  []run // ranges of callers waiting for mu; one sync serves them all

	mu     sync.Mutex
	base   checkpoint.BaseID // zero if there is none
	why    string            // why there is no base
	marked []uint64          // regions written since base; durable
	next   checkpoint.BaseID // the pending base; zero if there is none
	fresh  []uint64          // regions written since Begin; in memory only
	frozen string            // why no new base can be created
	// unclear is true if the file may differ from the record in memory. The file must then be invalidated before any
	// write to a region that is not in safe.
	unclear    bool
	safe       []uint64
	area       int
	generation uint64
	moving     bool         // Grow has invalidated the file, and will write the regions marked meanwhile
	moved      map[int]bool // the sectors that hold those regions

	spare sync.Mutex // guards the inactive area; acquired before the other locks
	blank []uint64   // what Prepare wrote to that area, or nil
}

// run is an inclusive range of bits. end is the last bit of the disk that contains it.
type run struct{ from, to, end int }

// Open reads the record in f. An empty file yields a record without a base. If the record is invalid, Base returns the
// reason.
func Open(f File, cfg Config) *Record {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	r := &Record{cfg: cfg, f: f}
	words := r.lay()
	r.marked, r.hot = newBitmap[uint64](words), newBitmap[atomic.Uint64](words)
	err := r.read()
	if cfg.Doubt != "" && !errors.Is(err, errNone) {
		err = errors.New(cfg.Doubt)
	}
	switch {
	case errors.Is(err, errNone):
		r.why = err.Error()
	case err != nil:
		r.why, r.base, r.unclear = err.Error(), checkpoint.BaseID{}, true
		_ = r.void(r.why) // on failure, this is retried before the first write
	}
	r.heat()
	return r
}

// lay computes each disk's offset in the bitmaps and returns the length of a bitmap in words.
func (r *Record) lay() (words int) {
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
		set = r.fresh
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
	r.laying.RLock()
	defer r.laying.RUnlock()
	w, ok := r.runOf(disk, offset, n)
	if !ok {
		return nil
	}
	if r.isHot(w) && r.cfg.Now().UnixNano()-r.stamped.Load() < int64(stampEvery) {
		return nil
	}
	r.wish(w)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stamp()
	r.heatWords(w.from/64, w.to/64+1) // Grow may not have reached these words yet
	if r.isHot(w) {
		return nil
	}
	r.wishing.Lock()
	runs := append(r.wishes, w) // another caller may have dequeued this range and failed
	r.wishes = nil
	r.wishing.Unlock()
	return r.mark(runs)
}

// Expect announces a write without waiting for I/O. The next Mark that needs an fsync records this range too.
func (r *Record) Expect(disk int, offset, n int64) {
	if r == nil || r.idle.Load() || !r.laying.TryRLock() {
		return
	}
	defer r.laying.RUnlock()
	if w, ok := r.runOf(disk, offset, n); ok && !r.isHot(w) {
		r.wish(w)
	}
}

func (r *Record) wish(w run) {
	r.wishing.Lock()
	defer r.wishing.Unlock()
	r.wishes = append(r.wishes, w)
}

// rangeOf returns the regions that cover a byte range, or false if it is empty or outside the disk. The caller must
// hold r.layoutMu.
func (r *Record) runOf(disk int, offset, n int64) (run, bool) {
	size, bits := r.cfg.Sizes[disk], r.first[disk]*64
	bit := func(at int64) int { return bits + int(at/r.cfg.RegionBytes) }
	return run{from: bit(offset), to: bit(min(offset+n, size) - 1), end: bit(size - 1)}, n > 0 && offset >= 0 && offset < size
}

// mark marks ranges of regions. The caller must hold r.mu.
func (r *Record) mark(runs []run) error {
	if r.unclear {
		if err := r.void(r.why); err != nil {
			return err
		}
		r.heat()
	}
	stretched := make([]run, len(runs))
	for i, w := range runs {
		stretched[i] = r.stretch(w)
	}
	if !r.base.IsZero() {
		if err := r.addDurably(stretched); err != nil {
			if err := r.void("this host's record of written disk regions could not be written: " + err.Error()); err != nil {
				return err // the file still has its previous marks
			}
			r.heat()
		}
	}
	for i, w := range stretched {
		if r.fresh != nil {
			set(r.fresh, runs[i])
		}
		r.heatWords(w.from/64, w.to/64+1)
	}
	return nil
}

// addDurably adds ranges to r.marked and writes only the affected sectors. On error r.marked is unchanged. The caller
// must hold r.mu.
func (r *Record) addDurably(runs []run) error {
	before := map[int][]uint64{}
	for _, w := range runs {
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
func (r *Record) stretch(w run) run {
	if w.from%64 == 0 || r.marked[(w.from-1)/64]&(1<<((w.from-1)%64)) == 0 {
		return w
	}
	w.to = min(w.to+ahead, w.end)
	return w
}

func set(words []uint64, w run) {
	for b := w.from; b <= w.to; b += 64 - b%64 {
		words[b/64] |= ^uint64(0) >> (63 - min(63, w.to-b)) << (b % 64)
	}
}

func (r *Record) isHot(w run) bool {
	for b := w.from; b <= w.to; b++ {
		if r.hot[b/64].Load()&(1<<(b%64)) == 0 {
			return false
		}
	}
	return true
}

// heat recomputes r.hot, the set of regions for which Mark has nothing to do. The caller must hold r.mu.
func (r *Record) heat() { r.heatWords(0, len(r.hot)) }

func (r *Record) heatWords(from, end int) {
	for i := from; i < end; i++ {
		w := ^uint64(0)
		switch {
		case r.unclear && r.safe == nil:
			w = 0
		case r.unclear:
			w = r.safe[i]
		case !r.base.IsZero():
			w = r.marked[i]
		}
		if r.fresh != nil {
			w &= r.fresh[i]
		}
		if r.hot[i].Load() != w { // much cheaper than a store
			r.hot[i].Store(w)
		}
	}
	r.idle.Store(r.base.IsZero() && r.fresh == nil && !r.unclear)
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
	if r.frozen != "" {
		return false
	}
	r.next, r.fresh = id, newBitmap[uint64](len(r.marked))
	r.heat()
	return true
}

// Carry marks regions in the pending base, on each disk only those from its entry in offsets onward. If regions is nil,
// it stands for all regions.
func (r *Record) Carry(regions *checkpoint.DiskChanges, offsets []int64) {
	r.laying.RLock()
	defer r.laying.RUnlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	for disk, offset := range offsets[:min(len(offsets), len(r.first))] {
		w, ok := r.runOf(disk, offset, r.cfg.Sizes[disk])
		if !ok || r.fresh == nil {
			continue
		}
		if regions == nil || disk >= len(regions.Disks) {
			set(r.fresh, w)
			continue
		}
		first := int64(r.first[disk] * 64)
		end := int64(w.to+1) - first
		for at := regions.Next(disk, int64(w.from)-first, end); at < end; at = regions.Next(disk, at+1, end) {
			set(r.fresh, run{from: int(first + at), to: int(first + at)})
		}
	}
}

// Prepare writes an empty bitmap for the next base, which for large disks is most of the work of Commit. It does not
// block Mark.
func (r *Record) Prepare() {
	if r == nil {
		return
	}
	r.spare.Lock() // keeps the layout, area and generation stable
	defer r.spare.Unlock()
	r.mu.Lock()
	words, unclear := len(r.marked), r.unclear
	r.mu.Unlock()
	if r.blank != nil || unclear || words <= sectorWords {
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
	r.spare.Lock()
	defer r.spare.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	if id.IsZero() || r.next != id {
		return nil // the base was abandoned
	}
	fresh, blank := r.fresh, r.blank
	r.next, r.fresh, r.blank = checkpoint.BaseID{}, nil, nil
	defer r.heat()
	if r.unclear {
		if err := r.void(r.why); err != nil {
			return err
		}
	}
	now := r.cfg.Now()
	err := r.writeStamp(Last{Written: now}, false)
	if err == nil {
		r.stamped.Store(now.UnixNano())
		err = r.writeArea(1-r.area, r.generation+1, fresh, blank)
	}
	if err != nil {
		return fmt.Errorf("begin a new record of written disk regions: %w", err)
	}
	if err := r.writeHeader(id, 1-r.area, r.generation+1); err != nil {
		// The file may now hold either the old or the new record.
		r.unclear, r.safe = true, fresh
		return errors.Join(err, r.void("a new record of written disk regions could not be begun: "+err.Error()))
	}
	r.area, r.generation = 1-r.area, r.generation+1
	r.base, r.why, r.marked = id, "", fresh
	return nil
}

// Abandon discards the pending base.
func (r *Record) Abandon() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.next, r.fresh = checkpoint.BaseID{}, nil
	r.heat()
}

// Freeze records that a disk has failed, so its content may be older than what was written to it. The current base
// stays valid, but no new one can be created.
func (r *Record) Freeze(why string) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.frozen == "" {
		r.frozen = why
	}
	r.next, r.fresh = checkpoint.BaseID{}, nil
	r.heat()
}

// void invalidates the record by durably clearing its base. The caller must hold r.mu.
func (r *Record) void(why string) error {
	err := r.writeHeader(checkpoint.BaseID{}, r.area, r.generation)
	if err != nil && r.truncate() != nil {
		return fmt.Errorf("make the record of written disk regions void: %w", err)
	}
	r.base, r.why, r.unclear, r.safe = checkpoint.BaseID{}, why, false, nil
	clear(r.marked)
	return nil
}

// stamp durably records, before a disk write, that Pollux is the writer. Without a stamp the record is distrusted
// later, which is safe, so an error does not fail the write. The caller must hold r.mu.
func (r *Record) stamp() {
	now := r.cfg.Now()
	if now.UnixNano()-r.stamped.Load() < int64(stampEvery) {
		return
	}
	if !r.base.IsZero() && !r.unclear {
		_ = r.writeStamp(Last{Written: now}, false)
	}
	r.stamped.Store(now.UnixNano())
}

// Close records the last write to the disks. Any later change to them invalidates the record.
func (r *Record) Close(last Last) error {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.base.IsZero() || r.unclear || r.stamped.Load() == 0 {
		return nil
	}
	return r.writeStamp(last, true)
}
