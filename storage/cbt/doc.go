// Package cbt implements changed block tracking. It caches the checksum of each 64 KiB block of a disk in a file, and a
// write invalidates the blocks that it touches. A backup reads only the blocks whose checksum is unknown or differs
// from the previous backup's. A block that does not match its checksum is damaged, and the checksum is kept to identify
// a good copy.
//
// The cache describes this host's copy and refers to no backup, role or epoch. So one cache serves any number of backup
// chains, on either host, and a failed backup, a failover or a resync needs no handling here.
//
// Writes invalidate in memory and never wait for the file. Open trusts the file in two cases:
//
//   - It was closed, and the disk still has the Stamp of that time, or is a copy with the same size and mtime.
//   - It was not closed, but names the base of the write-intent record (replica/writeintent). Save made it durable
//     before the record took that base, so the record covers every region in which it may be out of date.
//
// The file is sparse, with little-endian integers:
//
//	0      header, and its CRC32
//	128    the whole Stamp of a closed file, and its CRC32; optional
//	512    the scrub's position and the list of Damage, and their CRC32; optional
//	4096   16 bytes for each block: its Sum; all zero if unknown; all ones for a block of zeros
//
// Entries need no CRC: a damaged one matches no backup, so its block is read, and the other host outvotes it.
package cbt
