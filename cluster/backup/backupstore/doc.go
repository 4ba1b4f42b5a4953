// Package backupstore writes and reads the disk backups that `pollux guest backup --to` makes. A directory holds a
// series of numbered images for each disk. Every image has a checksum of each 64 KiB cluster of the disk. These show
// what has changed since the last backup, and allow an image to be verified. There are two formats.
//
// A packed backup (index.go, pack.go) is an index file. For each 512 MiB of the disk it names a table, which has the
// checksums and locations of the compressed clusters. Tables and clusters are stored in packs. A backup adds packs
// with its changes, and shares the others with its predecessor. It needs no other index, so any backup can be deleted,
// and then the packs that no index lists (collect.go).
//
// A qcow2 image has the changes since its predecessor, which is its backing file. Snapshots and site copies use this
// format, as do backups below cluster level 6. Its checksums are in clusters that other tools see as free:
//
//	cluster 0                    header; an extension identifies the image and holds the root checksum of all tables
//	data clusters                in the order of their arrival
//	L2 table, 2 of checksums     for each 512 MiB of the disk that the image touches: cluster offsets and checksums
//	L1 table, reference counts   as qcow2 specifies
//	table checksums              one for each 512 MiB
//
// Invariants: A file gets its final name once it is complete and durable, and is never written afterwards. An index gets
// its name after its packs, and is deleted before them. A qcow2 image records the root checksum of its backing file, so
// a substituted file is detected. All data is checked against its checksum when it is read.
package backupstore
