package store

import (
	"cmp"
	"crypto/rand"
	"math/bits"
	"slices"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/replica/writeintent"
)

// A changeSet is a second write-intent bitmap, for a third host to which the disks are preseeded. The bitmap on disk
// has only one base, which is the replica's. A changeSet has its own base, and guarantees that no write to this host's
// disks outside its regions has completed since it began.
//
// A copy made after that time is therefore current outside those regions. A changeSet exists only in memory, and is
// dropped when a disk fails, grows, or is attached or detached. With an unknown base, everything is compared.
type changeSet struct {
	base   checkpoint.BaseID
	region int64      // bytes
	disks  [][]uint64 // one bitmap of regions per disk
}

func (n *changeSet) mark(disk int, offset, bytes int64) {
	if disk >= len(n.disks) {
		return
	}
	words := n.disks[disk]
	for r := offset / n.region; r*n.region < offset+bytes && r/64 < int64(len(words)); r++ {
		words[r/64] |= 1 << (r % 64)
	}
}

// BeginChangeSet starts a change set with a new base, and returns the disk sizes that it covers. Of the earlier ones,
// only that with the base keep continues.
func (s *Store) BeginChangeSet(keep checkpoint.BaseID) (base checkpoint.BaseID, sizes []uint64) {
	s.changing.Lock()
	defer s.changing.Unlock()
	n := &changeSet{region: cmp.Or(s.region, writeintent.RegionBytes)}
	_, _ = rand.Read(n.base[:]) // never fails
	for _, d := range s.all() {
		sizes = append(sizes, uint64(d.Size()))
		n.disks = append(n.disks, make([]uint64, (d.Size()+64*n.region-1)/(64*n.region)))
	}
	s.gate.mu.Lock()
	defer s.gate.mu.Unlock()
	s.gate.changeSets = append(slices.DeleteFunc(s.gate.changeSets, func(o *changeSet) bool { return o.base != keep }), n)
	return n.base, sizes
}

// DropChangeSets ends all change sets.
func (s *Store) DropChangeSets() { s.gate.dropChangeSets() }

func (g *gate) dropChangeSets() {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.changeSets = nil
}

// changesSince returns the regions of the change set with a base, or nil if there is none.
func (g *gate) changesSince(base checkpoint.BaseID) *checkpoint.DiskChanges {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, n := range g.changeSets {
		if n.base != base {
			continue
		}
		m := &checkpoint.DiskChanges{Base: base, RegionBytes: uint32(n.region)}
		words := 0
		for _, disk := range n.disks {
			m.Disks, words = append(m.Disks, slices.Clone(disk)), words+len(disk)
		}
		if words <= checkpoint.MaxRegionWords {
			return m
		}
	}
	return nil
}

// ChangedBytes returns the total size of the regions in the change set with a base. ok is false if there is none.
func (s *Store) ChangedBytes(base checkpoint.BaseID) (bytes int64, ok bool) {
	m := s.gate.changesSince(base)
	if m == nil {
		return 0, false
	}
	for _, words := range m.Disks {
		for _, w := range words {
			bytes += int64(bits.OnesCount64(w)) * int64(m.RegionBytes)
		}
	}
	return bytes, true
}

// Since returns what was written since a base, which is that of a change set or of the write-intent bitmap.
func (r *Record) Since(base checkpoint.BaseID) *checkpoint.DiskChanges {
	if m := r.s.gate.changesSince(base); m != nil {
		return m
	}
	return r.Record.Since(base)
}
