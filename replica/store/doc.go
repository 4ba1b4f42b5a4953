// Package store manages a guest's disks on this host: the files with their exclusive locks, their state marks, the
// write-intent bitmap, and the journal through which committed writes reach them.
//
// The writer of a disk file depends on the role:
//
//	primary      the machine's disk worker, through Disk
//	replica      the store's worker, from the journal, in epoch order
//	in a resync  the store's worker, without a journal; the disk is marked inconsistent,
//	             and an undo log may keep its previous state
//	preseeded    the same, until one of the other roles begins
//
// It guarantees:
//   - The disk marker is set to inconsistent before a resync writes its first block.
//   - The journal is empty before a machine writes to the disks, so that no replay can undo its writes.
//   - Whatever an earlier role left in the page cache is durable before the journal is used on top of it.
package store
