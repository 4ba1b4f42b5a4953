// Package diskimage brings disk images of other hypervisors into Pollux, and Pollux's disks out. Inside,
// a disk is a raw file.
//
// What an image is, how large its disk is and what else it needs is read here, from its headers (recognize).
// The data of raw disks and of fixed VHDs are copied here, too; qemu-img (Debian's qemu-utils) knows how the
// other formats store theirs. A copy goes piece by piece, each durable and noted before the next one (copy.go).
//
// Images come from strangers: one that names further files of this machine (a backing file, an external
// data file, an extent elsewhere) is refused before qemu-img sees it, which would open them. Backups that Pollux has
// made are read here, with those that they build on (cluster/backup/backupstore).
package diskimage
