package initialsync

import (
	"fmt"

	"github.com/pollux-ha/pollux/checkpoint"
)

// since is how much of the disks needs no comparison, because neither host has written there since both copies had the same content. It is guarded
// by the Fill's mutex.
type since struct {
	asked  *checkpoint.BaseID // the replica's; an answer is due
	heard  bool               // it has named one, or none
	known  *checkpoint.DiskChanges
	passed uint64 // bytes that neither has changed
	copied uint64
}

// Base takes the content with which the replica's record begins. It returns false if the replica has named one before.
func (f *Fill) Base(id checkpoint.BaseID) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.since.heard {
		return false
	}
	f.since.heard = true
	if id.IsZero() {
		f.since.known = &checkpoint.DiskChanges{Why: "the replica's host has no record of what was written"}
		return true
	}
	f.since.asked = &id
	f.Poke()
	return true
}

// Answer returns what the replica is to be told of this host's writes since its base, or nil. What is written from now on is in the stream.
func (f *Fill) Answer() *checkpoint.DiskChanges {
	f.mu.Lock()
	id := f.since.asked
	f.since.asked = nil
	f.mu.Unlock()
	if id == nil {
		return nil
	}
	m := &checkpoint.DiskChanges{Why: "no record is kept here"}
	if f.cfg.Record != nil {
		m = f.cfg.Record.Since(*id)
	}
	f.mu.Lock()
	f.since.known = m
	f.mu.Unlock()
	return m
}

// pass accepts that the replica sends no digests of a disk's chunks up to one: neither host has written there. f.mu is held.
func (f *Fill) pass(disk int, to uint64) error {
	d, known := &f.disks[disk], f.since.known
	if known == nil || known.Base.IsZero() || to > uint64((d.size+d.chunkBytes-1)/d.chunkBytes) {
		return fmt.Errorf("digests of disk %d from chunk %d on, %d is due", disk, to, d.next)
	}
	from, end := int64(d.next)*d.chunkBytes, min(int64(to)*d.chunkBytes, d.size)
	if known.Touches(disk, from, end) {
		return fmt.Errorf("no digests of disk %d from chunk %d to %d, and this host has written there", disk, d.next, to)
	}
	d.next = to
	f.since.passed += uint64(end - from)
	f.left -= min(f.left, uint64(end-from))
	return nil
}

// Summary says how the replica's disks were filled; empty: the guest has none.
func (f *Fill) Summary() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.disks) == 0 {
		return ""
	}
	var total uint64
	for i := range f.disks {
		total += uint64(f.disks[i].size)
	}
	const mib = 1 << 20
	if k := f.since.known; k != nil && k.Base.IsZero() {
		return fmt.Sprintf("by comparison of all %d MiB, %d MiB sent: %s", total/mib, f.since.copied/mib, k.Why)
	}
	return fmt.Sprintf("by record: %d of %d MiB compared, %d MiB sent", (total-f.since.passed)/mib, total/mib, f.since.copied/mib)
}

// Synced returns for each disk the offset below which everything was found equal, or is in an epoch.
func (f *Fill) Synced() []int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	offsets := make([]int64, len(f.disks))
	for i := range f.disks {
		d := &f.disks[i]
		switch {
		case len(d.jobs) > 0:
			offsets[i] = d.jobs[0].from
		case len(d.todo) > 0:
			offsets[i] = d.todo[0].from
		case len(d.compare) > 0:
			offsets[i] = int64(d.compare[0].chunk) * d.chunkBytes
		default:
			offsets[i] = min(int64(d.next)*d.chunkBytes, d.size)
		}
	}
	return offsets
}
