// Package backupstore writes and reads the disk backups that `pollux guest backup --to` makes. A directory holds a
// series of qcow2 images for each disk. The first is a full image. Each later one has the changes since its
// predecessor, which is its backing file. Any qcow2 tool can read them.
//
// Each image also stores a checksum of every cluster of the disk, in clusters that other tools see as free. The
// checksums show what has changed since the last backup, so the guest's writes need not be tracked between backups.
// They also allow an image to be verified.
//
//	cluster 0                    header; an extension identifies the image and holds the root checksum of all tables
//	data clusters                in the order of their arrival
//	L2 table, 2 of checksums     for each 512 MiB of the disk that the image touches: cluster offsets and checksums
//	L1 table, reference counts   as qcow2 specifies
//	table checksums              one for each 512 MiB
//
// Invariants: An image gets its final name once it is complete and durable (Set), and is never written afterwards. It
// records the root checksum of its backing file, so a substituted file is detected. All data is checked against its
// checksum when it is read.
package backupstore
