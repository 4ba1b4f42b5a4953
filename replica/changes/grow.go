package changes

import (
	"slices"
	"sync/atomic"
)

// Grow makes room for disks that are larger now, and follows those that come or go at the end; identity is theirs from then on. What is new counts as written: the other copy may not have it yet.
// The base stays. An error says that the file could neither be written nor be made void: the disks must not grow.
func (r *Record) Grow(sizes []int64, identity [16]byte) error {
	if r == nil {
		return nil
	}
	r.spare.Lock()
	defer r.spare.Unlock()
	r.blank = nil
	written, err := r.resize(sizes, identity)
	if written == nil {
		return err
	}
	err = r.writeArea(r.area, r.generation+1, written, nil) // large, so writes go on meanwhile
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.moving = false; err == nil {
		err = r.writeArea(r.area, r.generation+1, r.marked, written)
	}
	if err == nil {
		r.generation++
		err = r.writeHeader(r.base, r.area, r.generation)
	}
	if err != nil {
		r.unclear = true // until void has told the file
		defer r.heat()
		return r.void("this host's record of written disk regions could not be written when a disk grew: " + err.Error())
	}
	return nil
}

// resize changes the layout in memory. If there is a base, it returns a copy of the bitmap, and the record is moving.
func (r *Record) resize(sizes []int64, identity [16]byte) ([]uint64, error) {
	// Everything is allocated before writes have to wait.
	next := Record{cfg: Config{Sizes: sizes, RegionBytes: r.cfg.RegionBytes}}
	words := next.lay()
	buffers, hot := make([]uint64, 3*words), make([]atomic.Uint64, words)
	clear(buffers) // faults the pages in
	clear(hot)
	buffer := func(i int) []uint64 { return buffers[i*words:][:words:words] }
	r.laying.Lock()
	defer r.laying.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	base, why := r.base, r.why
	// The bitmaps move within the file. Until they are whole again, a loss of power must leave no base.
	if r.unclear || !base.IsZero() {
		marked := r.marked
		r.marked = nil // void would clear it
		err := r.void(why)
		if r.marked = marked; err != nil {
			return nil, err
		}
	}
	old, first := r.cfg.Sizes, r.first
	r.cfg.Sizes, r.cfg.Identity = slices.Clone(sizes), identity
	r.first = next.first
	r.wishes = nil // whose callers have found their regions named already
	larger := func(bits, more []uint64) []uint64 {
		if bits == nil {
			return nil
		}
		for i, size := range sizes {
			was := int64(0)
			if i < len(old) {
				was = old[i]
				copy(more[r.first[i]:], bits[first[i]:append(first, len(bits))[i+1]])
			}
			if at := r.first[i] * 64; size > was {
				set(more, run{from: at + int(was/r.cfg.RegionBytes), to: at + int((size-1)/r.cfg.RegionBytes)})
			}
		}
		return more
	}
	r.marked, r.fresh, r.hot = larger(r.marked, buffer(0)), larger(r.fresh, buffer(1)), hot
	defer r.heat()
	if base.IsZero() {
		return nil, nil
	}
	r.base, r.why, r.moving = base, "", true
	return append(buffer(2)[:0], r.marked...), nil
}
