// Package writeintent implements a write-intent bitmap. On each host that holds a guest's disks, it records which
// regions have been written since both copies were last identical. A resync of a returning host then compares only
// those regions.
//
// A "base" is a random ID for a state of all the guest's disks that both hosts have held. Each record describes only
// its own host's disks, and guarantees:
//
//	outside the marked regions, the disks hold the data of the base, even after a power loss
//
// Two copies whose records have the same base can therefore differ only in regions that one of the records marks. That
// holds whichever host has been the primary since, and across failovers, switchovers, journal replays and partial
// overwrites. Marking too many regions is always safe. These rules maintain the guarantee:
//
//   - Every writer marks a region durably before writing its first byte (Mark, called by store.Disk).
//   - A new base replaces the old one only after the disks have been synced (Begin, sync, Commit). The whole record is
//     replaced atomically: a power loss leaves either the old or the new one.
//   - If there is any doubt, the record is invalidated durably before the next write: when the file is torn or has
//     another format, a disk was replaced, or a disk was written while no Pollux process held it.
//
// In the file, integers are little endian and each 512-byte sector has its own CRC32C:
//
//	0      header   magic "PXDC", format, CRC, area, generation, base, identity of the disks, region size
//	512    exit     a timestamp without a CRC, written by the daemon (cbt.RecordExit)
//	1024   moves    the files that disks were moved to, with a CRC32, written by the daemon (cbt.RecordMove)
//	4096   stamp    magic "PXDS", closed, CRC, time, block device write counters: until that time, only Pollux
//	                wrote to the disks
//	8192   2 areas  used alternately; per sector: generation, CRC, sector number and 62 words of the region bitmap
package writeintent
