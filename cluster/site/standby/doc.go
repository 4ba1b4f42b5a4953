// Package standby keeps a guest's disks at a recovery site, ready to boot as of one point in time.
//
// An update is written to an overlay beside each disk. It is committed by replacing the state file, and only then copied
// into the disks, which Open repeats after a crash. So the disks can always be brought to a complete point without the
// sender. The overlay of a first copy is renamed instead. A guest's directory has:
//
//	state.json       the Point, and whether its overlays have yet to be applied
//	disk0.raw        a disk, or a link to a volume
//	disk0.sums       the cbt.Sum of each of its blocks; zero or all ones for a block of zeros
//	disk0.next.raw   its overlay: a sparse file with each changed block at its offset
//	disk0.next.sums  likewise; zero for an unchanged block, all ones for one that has become zeros
//
// An interrupted update is not lost. The next one reads its overlay again, and gets the checksums of what is there.
package standby
