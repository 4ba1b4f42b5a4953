package cbt

import "slices"

// RegionBytes is the maximum size of a Region.
const RegionBytes = 64 * BlockBytes

// Region holds the checksums and the damage of a range, to be stored with a copy of its data. In the zero value all
// checksums are unknown.
type Region struct {
	Entries [RegionBytes / BlockBytes * SumBytes]byte
	Damage  [MaxDamage]Damage
}

// Export returns what is known about a range that begins with a block.
func (t *Tracker) Export(offset, n int64) *Region {
	r := new(Region)
	first, end := Blocks(offset, n)
	t.entries(first, r.Entries[:(end-first)*SumBytes])
	copy(r.Damage[:], slices.DeleteFunc(t.Damage(), func(d Damage) bool { return !d.Overlaps(offset, n) }))
	return r
}

// Import undoes the effect of writes on an exported range, after its old data was written back.
func (t *Tracker) Import(offset, n int64, r *Region) {
	first, end := Blocks(offset, n)
	t.importEntries(first, r.Entries[:(end-first)*SumBytes])
	for _, d := range r.Damage {
		if d.valid() {
			t.AddDamage(d)
		}
	}
}

func (t *Tracker) importEntries(first int64, entries []byte) {
	t.io.Lock()
	defer t.io.Unlock()
	if !t.active.Load() || !t.succeeded(t.file.writeEntries(entries, first)) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for block := first; block < first+int64(len(entries)/SumBytes); block++ {
		t.cached[block/SegmentBlocks] = true
		t.stale.Remove(block)
	}
}
