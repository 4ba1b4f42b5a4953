// Package backupstore writes and reads the backups of a guest's disks that `pollux guest backup --to` makes: in one directory, for each disk, a series of
// qcow2 images. The first has the whole disk, and each further one what has changed since the one before, which is its backing file. Any program that
// knows qcow2 reads them.
//
// Such an image also has a sum of each cluster of the disk, where programs that know qcow2 see free clusters. What has changed since the last backup
// follows from the sums, so nobody has to note what a guest writes between two backups, and a check finds out whether an image is as it was written.
//
//	cluster 0                     header. An extension of it says what the image belongs to, and has the sum of all tables
//	clusters of the disk          in the order in which they came
//	a table, and two of sums      for each 512 MiB of the disk of which the image has anything: where its clusters lie, and their sums
//	first table, reference counts as qcow2 wants them
//	sums of the tables            one for each 512 MiB
//
// Invariants. An image gets its name when it is whole and durable (Set), and nobody writes to it from then on. It names the sum of the one before it, so
// another file in that one's place is noticed. Whatever is read is compared with its sum.
package backupstore
