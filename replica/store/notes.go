package store

import (
	"cmp"
	"crypto/rand"
	"math/bits"
	"slices"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/replica/writeintent"
)

// A note is a second record of changes, for a third host to which the disks are copied ahead. The record on disk has one base, and that is the
// replica's. A note has a base of its own, and promises:
//
//	outside of the regions that it names, no write to this host's disks has ended since it was begun
//
// So whoever has copied the disks after that has what they hold now, outside of these regions. A note is kept in memory only, and is dropped when a
// disk fails, grows, comes or goes. A base that nobody knows any more has all compared.
type note struct {
	base   checkpoint.BaseID
	region int64      // bytes
	disks  [][]uint64 // a bitmap of regions each
}

func (n *note) mark(disk int, offset, bytes int64) {
	if disk >= len(n.disks) {
		return
	}
	words := n.disks[disk]
	for r := offset / n.region; r*n.region < offset+bytes && r/64 < int64(len(words)); r++ {
		words[r/64] |= 1 << (r % 64)
	}
}

// Note begins a note with a new base, for disks of the sizes that it returns. Of the earlier ones only that of keep goes on.
func (s *Store) Note(keep checkpoint.BaseID) (base checkpoint.BaseID, sizes []uint64) {
	s.changing.Lock()
	defer s.changing.Unlock()
	n := &note{region: cmp.Or(s.region, writeintent.RegionBytes)}
	_, _ = rand.Read(n.base[:]) // never fails
	for _, d := range s.all() {
		sizes = append(sizes, uint64(d.Size()))
		n.disks = append(n.disks, make([]uint64, (d.Size()+64*n.region-1)/(64*n.region)))
	}
	s.gate.mu.Lock()
	defer s.gate.mu.Unlock()
	s.gate.notes = append(slices.DeleteFunc(s.gate.notes, func(o *note) bool { return o.base != keep }), n)
	return n.base, sizes
}

// DropNotes ends all notes.
func (s *Store) DropNotes() { s.gate.dropNotes() }

func (g *gate) dropNotes() {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.notes = nil
}

// noted is what the note of a base names; nil: there is no such note.
func (g *gate) noted(base checkpoint.BaseID) *checkpoint.DiskChanges {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, n := range g.notes {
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

// Noted is how many bytes the regions have that the note of a base names. False: there is no such note.
func (s *Store) Noted(base checkpoint.BaseID) (bytes int64, ok bool) {
	m := s.gate.noted(base)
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

// Since tells what was written since a base: that of a note, or that of the record.
func (r *Record) Since(base checkpoint.BaseID) *checkpoint.DiskChanges {
	if m := r.s.gate.noted(base); m != nil {
		return m
	}
	return r.Record.Since(base)
}
