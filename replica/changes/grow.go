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
	r.blank = false
	r.laying.Lock()
	defer r.laying.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	base, why := r.base, r.why
	// The bitmaps move within the file. Until they are whole again, a loss of power must leave no base.
	if r.unclear || !base.IsZero() {
		marked := slices.Clone(r.marked)
		if err := r.void(why); err != nil {
			return err
		}
		r.marked = marked
	}
	old, first := r.cfg.Sizes, r.first
	r.cfg.Sizes, r.cfg.Identity = slices.Clone(sizes), identity
	words := r.lay()
	r.wishes = nil // whose callers have found their regions named already
	larger := func(bits []uint64) []uint64 {
		if bits == nil {
			return nil
		}
		more := make([]uint64, words)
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
	r.marked, r.fresh, r.hot = larger(r.marked), larger(r.fresh), make([]atomic.Uint64, words)
	defer r.heat()
	if base.IsZero() {
		return nil
	}
	err := r.writeArea(r.area, r.generation+1, r.marked, false)
	if err == nil {
		r.generation++
		err = r.writeHeader(base, r.area, r.generation)
	}
	if err != nil {
		r.unclear = true // until void has told the file
		return r.void("this host's record of written disk regions could not be written when a disk grew: " + err.Error())
	}
	r.base, r.why = base, ""
	return nil
}
