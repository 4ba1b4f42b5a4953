// Package writeintent remembers, on each host that holds a guest's disks, which of their regions were written since
// both copies last held the same. A host that comes back is then compared with its peer only there.
//
// A *base* is a random name for a content of all the guest's disks that both hosts have held. Each record speaks
// of its own host's disks alone:
//
//	outside of the regions that it names, what a loss of power leaves on the disks is what they held as of the base
//
// Two copies whose records have the same base can therefore differ only where one of the two records says so, whoever
// was the primary since, whatever was taken over, switched over, replayed from a journal or half overwritten. It is
// always safe to name too many regions. To keep it so:
//
//   - a region is named durably before the first byte of it is written, whoever writes (Mark, called by store.Disk);
//   - a new base replaces the old one only after the disks were made durable (Begin, sync, Commit). It replaces the whole
//     record at once: a loss of power leaves the old or the new one;
//   - any doubt makes the record void, durably, before the next write: the file is torn or of another format, a disk
//     was replaced, or somebody has written to a disk while no process held it.
//
// The file (integers little endian; each sector of 512 bytes has a CRC32C of its own):
//
//	0      header   magic "PXDC", format, CRC, area, generation, base, identity of the disks
//	512    exit     a time without a CRC, from the daemon (cbt.NoteExit)
//	1024   moves    the files that disks were moved to, with a CRC32, from the daemon (cbt.NoteMove)
//	4096   stamp    magic "PXDS", closed, CRC, time, counts of block devices: nobody but this program wrote to the disks until then
//	8192   2 areas  in turn: generation, number, CRC and 62 words of a bitmap of regions
package writeintent
