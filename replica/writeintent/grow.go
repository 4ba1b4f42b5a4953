package writeintent

import (
	"maps"
	"slices"

	"github.com/pollux-ha/pollux/internal/cpuyield"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// growSectors is how many sectors of the bitmap Grow handles before it yields to the guest.
const growSectors = platform.ChunkBytes / sector

// newBitmap allocates a bitmap with spare capacity for disks to grow. A large allocation during a resize would start
// the garbage collector on both hosts at once, which clients notice.
func newBitmap[T any](words int) []T { return make([]T, words, words+words/4) }

// Grow adapts the record to disks that have grown, or were added or removed at the end of the list. identity is the
// disks' new identity. New regions count as written, because the other copy may not have them yet. The base is kept. An
// error means that the file could be neither written nor invalidated, and the disks must not grow.
func (r *Record) Grow(sizes []int64, identity [16]byte) error {
	if r == nil {
		return nil
	}
	r.spareAreaMu.Lock()
	defer r.spareAreaMu.Unlock()
	r.blank = nil
	if err := r.beginMove(); err != nil {
		return err
	}
	yield, end := cpuyield.Begin()
	defer end()
	moving := r.resize(sizes, identity)
	for from := 0; from < len(r.hot); from += growSectors * sectorWords {
		r.mu.Lock()
		r.updateHotWords(from, min(from+growSectors*sectorWords, len(r.hot)))
		r.mu.Unlock()
		yield()
	}
	if !moving {
		return nil
	}
	return r.endMove(r.rewrite(yield))
}

// beginMove invalidates the file and keeps the base in memory. The bitmaps are about to move within the file, and until
// they are complete again a power loss must leave no base.
func (r *Record) beginMove() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stamp() // a resized or new file has a new ctime, which must not be mistaken for an administrator's change
	base, marked := r.base, r.marked
	if !r.uncertain && base.IsZero() {
		return nil
	}
	r.marked = nil // invalidate would clear it
	err := r.invalidate(r.why)
	if r.marked = marked; err == nil && !base.IsZero() {
		r.base, r.why, r.moving, r.moved = base, "", true, map[int]bool{}
	}
	return err
}

// resize changes the in-memory layout and reports whether there is a base to write back. It is the only step that
// blocks all writes.
func (r *Record) resize(sizes []int64, identity [16]byte) (moving bool) {
	r.layoutMu.Lock()
	defer r.layoutMu.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	old, from := r.cfg.Sizes, append(r.first, len(r.marked))
	r.cfg.Sizes, r.cfg.Identity = slices.Clone(sizes), identity
	words := r.computeLayout()
	to := append(slices.Clone(r.first), words)
	grow := func(bits []uint64) []uint64 {
		if bits == nil {
			return nil
		}
		grown := slices.Grow(bits, max(0, words-len(bits)))[:words]
		for i, size := range slices.Backward(sizes) { // in place; disks only move to higher offsets
			oldSize, kept := int64(0), 0
			if i < len(old) {
				oldSize, kept = old[i], copy(grown[to[i]:to[i+1]], bits[from[i]:from[i+1]])
			}
			clear(grown[to[i]+kept : to[i+1]])
			if at := to[i] * 64; size > oldSize {
				set(grown, bitRange{from: at + int(oldSize/r.cfg.RegionBytes), to: at + int((size-1)/r.cfg.RegionBytes)})
			}
		}
		return grown
	}
	r.marked, r.nextMarked = grow(r.marked), grow(r.nextMarked)
	r.hot = slices.Grow(r.hot[:0], words)[:words]
	clear(r.hot)
	clear(r.moved)
	r.pending = nil // their callers found the regions already marked
	return r.moving
}

// rewrite durably writes the whole bitmap in pieces. It holds neither r.mu nor r.layoutMu during I/O.
func (r *Record) rewrite(yield func()) error {
	piece := make([]uint64, 0, min(len(r.hot), growSectors*sectorWords))
	for first := 0; first*sectorWords < len(r.hot); first += growSectors {
		r.mu.Lock()
		rest := r.marked[first*sectorWords:]
		piece = append(piece[:0], rest[:min(len(rest), cap(piece))]...)
		r.mu.Unlock()
		var sectors []int
		for n := 0; n*sectorWords < len(piece); n++ {
			sectors = append(sectors, first+n)
		}
		if err := r.writePartial(r.area, r.generation+1, piece, first, sectors); err != nil {
			return err
		}
		yield()
	}
	return nil
}

// endMove writes the regions marked during rewrite and restores the base in the file. err is the result of rewrite.
func (r *Record) endMove(err error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	moved := slices.Sorted(maps.Keys(r.moved))
	if r.moving, r.moved = false, nil; err == nil {
		err = r.writeSectors(r.area, r.generation+1, r.marked, moved)
	}
	if err == nil {
		r.generation++
		err = r.writeHeader(r.base, r.area, r.generation)
	}
	if err != nil {
		r.uncertain = true // until invalidate has updated the file
		defer r.updateHot()
		return r.invalidate("this host's record of written disk regions could not be written when a disk grew: " + err.Error())
	}
	return nil
}
