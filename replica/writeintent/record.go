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

// RegionBytes is the unit in which writes are remembered: coarse enough that a guest rarely waits for the record, and
// fine enough that a region is compared quickly.
const RegionBytes = 4 << 20

const (
	// stampEvery is how old the durable stamp may be when a disk is written to.
	stampEvery = 30 * time.Second
	// stampSlack is how much later than the stamp the disks of a process that died may have been written to.
	stampSlack = 2 * stampEvery
	// ahead is how many more regions are named when a write goes on from a named region into the next: such writes are
	// mostly sequential.
	ahead = 7
)

// Config says whose record it is.
type Config struct {
	Sizes []int64 // of the disks, in bytes
	// RegionBytes is the unit; 0: RegionBytes.
	RegionBytes int64
	// Identity is the same for as long as the disks are the same files.
	Identity [16]byte
	// Last says when one of the disks was written to last.
	Last
	// Exits are times that no earlier holder of the disks has outlived, such as the host's boot. They shorten stampSlack.
	Exits []time.Time
	// Doubt says why the record can't be trusted, whatever it holds; empty: there is no doubt.
	Doubt string
	// TrustDevices says that nothing else writes to the block devices, so a closed record stays valid when their counts restart.
	TrustDevices bool
	// Now is the clock that Written goes by; nil: time.Now.
	Now func() time.Time
}

// Last says when the disks were written to last.
type Last struct {
	// Written is that time for those that are files.
	Written time.Time
	// Devices stands for the kernel's counts of what was written to those that are block devices, which bear no time; zero: none is one.
	Devices [16]byte
	// Uncounted says that the kernel does not count for one of them.
	Uncounted bool
	// Touched says that one of the counts is above zero.
	Touched bool
}

// Record is an open record. A nil one remembers nothing. Its methods are safe from any goroutine.
type Record struct {
	f File

	laying sync.RWMutex // held for writing, together with mu, while disks grow
	cfg    Config
	first  []int // word of the bitmaps where each disk begins
	hot    []atomic.Uint64

	idle    atomic.Bool  // Mark has nothing to do: there is no base, and none is being made
	stamped atomic.Int64 // Unix time in ns; 0: not since it was opened

	wishing sync.Mutex
	wishes  []run // ranges of callers that wait for mu: one sync serves them all

	mu     sync.Mutex
	base   checkpoint.BaseID // zero: none
	why    string            // why there is no base
	marked []uint64          // regions that were written since base, durably
	next   checkpoint.BaseID // the base that is being made; zero: none
	fresh  []uint64          // regions that were written since Begin, in memory only
	frozen string            // why no base can be made any more
	// unclear says that the file may hold another record than this one. The file is made void before anybody writes to
	// a region that is not in safe.
	unclear    bool
	safe       []uint64
	area       int
	generation uint64
	moving     bool         // Grow has made the file void, and writes what is marked meanwhile
	moved      map[int]bool // the sectors of these marks

	spare sync.Mutex // guards the area that is not in use; taken before the other locks
	blank []uint64   // what Prepare has written there; nil: nothing
}

// run is a range of bits, from the first to the last, of a disk that ends with bit end.
type run struct{ from, to, end int }

// Open reads the record in f; an empty file is one without a base. Base says what is wrong with it.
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
		_ = r.void(r.why) // if this fails, it is done before the first write
	}
	r.heat()
	return r
}

// lay finds where in a bitmap each disk begins, and returns how many words it has.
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

// Base is the base of the record, or why there is none.
func (r *Record) Base() (checkpoint.BaseID, string) {
	if r == nil {
		return checkpoint.BaseID{}, "no record is kept"
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.base, r.why
}

// Since tells what was written since a base. Where the record does not reach back to it, the answer has no base but
// says why.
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
	case id == r.next: // the peer has adopted it, and its answer was lost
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

// Mark names a range durably before it is written to. An error says that neither that nor making the record void was
// possible: the write must not go on, and may be tried again.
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
	r.heatWords(w.from/64, w.to/64+1) // Grow may not have got there yet
	if r.isHot(w) {
		return nil
	}
	r.wishing.Lock()
	runs := append(r.wishes, w) // somebody else may have taken this one's wish and failed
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

// runOf returns the regions of a range, unless it is empty or outside the disk; r.laying is held.
func (r *Record) runOf(disk int, offset, n int64) (run, bool) {
	size, bits := r.cfg.Sizes[disk], r.first[disk]*64
	bit := func(at int64) int { return bits + int(at/r.cfg.RegionBytes) }
	return run{from: bit(offset), to: bit(min(offset+n, size) - 1), end: bit(size - 1)}, n > 0 && offset >= 0 && offset < size
}

// mark names runs of regions; r.mu is held.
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
				return err // the file still names what it named before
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

// addDurably adds runs to marked, and touches only their sectors; r.mu is held. After an error marked is unchanged.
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

// stretch adds to a run what is likely to be written next.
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

// heat notes for which regions Mark has nothing to do; r.mu is held.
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

// Count is how many regions were written since the base.
func (r *Record) Count() int {
	if r == nil {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return count(r.marked)
}

// Begin starts to make a new base, and gives up one that was being made. Writes that are under way meanwhile, and those
// that have landed and are not in the stream yet, have to be marked once more after it. False: there can't be one.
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

// Carry adds regions to the base that is being made: on each disk those from an offset on. nil stands for all regions.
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

// Prepare writes an empty bitmap for the next base, which for large disks is most of the work of Commit. Mark does not
// wait for it.
func (r *Record) Prepare() {
	if r == nil {
		return
	}
	r.spare.Lock() // which keeps the layout, area and generation as they are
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

// Commit makes the new base that of the record. The caller has made everything durable that was written to the disks
// before Begin. On an error the old base remains, or none.
func (r *Record) Commit(id checkpoint.BaseID) error {
	if r == nil {
		return nil
	}
	r.spare.Lock()
	defer r.spare.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	if id.IsZero() || r.next != id {
		return nil // given up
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
		// Nobody knows which of the two the file holds now.
		r.unclear, r.safe = true, fresh
		return errors.Join(err, r.void("a new record of written disk regions could not be begun: "+err.Error()))
	}
	r.area, r.generation = 1-r.area, r.generation+1
	r.base, r.why, r.marked = id, "", fresh
	return nil
}

// Abandon gives up a base that is being made.
func (r *Record) Abandon() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.next, r.fresh = checkpoint.BaseID{}, nil
	r.heat()
}

// Freeze says that a disk has failed: what is on it may be older than what was written. The present base stays valid,
// but no new one can be made.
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

// void makes it durable that there is no base; r.mu is held.
func (r *Record) void(why string) error {
	err := r.writeHeader(checkpoint.BaseID{}, r.area, r.generation)
	if err != nil && r.truncate() != nil {
		return fmt.Errorf("make the record of written disk regions void: %w", err)
	}
	r.base, r.why, r.unclear, r.safe = checkpoint.BaseID{}, why, false, nil
	clear(r.marked)
	return nil
}

// stamp records durably, before a disk is written to, that this program writes to it; r.mu is held. Without a stamp the
// record is not trusted later, which is safe, so an error stops no write.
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

// Close says when the disks were written to last. Whatever is done to them from here on voids the record.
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
