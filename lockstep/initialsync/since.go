package initialsync

import (
	"fmt"

	"github.com/pollux-ha/pollux/checkpoint"
)

// since tracks the parts of the disks that need no comparison, because neither host has written there since their
// common base. The Sync's mutex guards it.
type since struct {
	asked     *checkpoint.BaseID // the replica's base, until it has been answered
	announced bool               // the replica has announced its base, or that it has none
	known     *checkpoint.DiskChanges
	skipped   uint64 // bytes that neither host has changed
	copied    uint64
}

// Base records the base of the replica's write-intent bitmap. It returns false if the replica has announced one before.
func (f *Sync) Base(id checkpoint.BaseID) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.since.announced {
		return false
	}
	f.since.announced = true
	if id.IsZero() {
		f.since.known = &checkpoint.DiskChanges{Why: "the replica's host has no record of what was written"}
		return true
	}
	f.since.asked = &id
	f.Notify()
	return true
}

// Answer returns the message with this host's writes since the replica's base, or nil if none is due. Later writes are
// in the stream.
func (f *Sync) Answer() *checkpoint.DiskChanges {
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

// skip accepts that the replica sends no digests for a disk's chunks before to, because neither host has written there.
// The caller holds f.mu.
func (f *Sync) skip(disk int, to uint64) error {
	d, known := &f.disks[disk], f.since.known
	if known == nil || known.Base.IsZero() || to > uint64((d.size+d.chunkBytes-1)/d.chunkBytes) {
		return fmt.Errorf("digests of disk %d from chunk %d on, %d is due", disk, to, d.next)
	}
	from, end := int64(d.next)*d.chunkBytes, min(int64(to)*d.chunkBytes, d.size)
	if known.Touches(disk, from, end) {
		return fmt.Errorf("no digests of disk %d from chunk %d to %d, and this host has written there", disk, d.next, to)
	}
	d.next = to
	f.since.skipped += uint64(end - from)
	f.left -= min(f.left, uint64(end-from))
	return nil
}

// Summary describes how the replica's disks were synchronized. It is empty if the guest has none.
func (f *Sync) Summary() string {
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
	return fmt.Sprintf("by record: %d of %d MiB compared, %d MiB sent", (total-f.since.skipped)/mib, total/mib, f.since.copied/mib)
}

// Synced returns for each disk the offset below which everything was found equal, or is in an epoch.
func (f *Sync) Synced() []int64 {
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
