// Package diskimage imports disk images of other hypervisors as raw disks, and exports raw disks to other formats.
//
// The package parses image headers itself to find the format, the virtual size and references to other files
// (recognize). It also copies raw disks and fixed VHDs itself, and runs qemu-img (Debian's qemu-utils) for the other
// formats. A copy proceeds in pieces, each of which is synced and recorded before the next, so that it can resume
// (copy.go).
//
// Images are untrusted. One that refers to other files on this host (a backing file, an external data file, an extent
// in another directory) is rejected before qemu-img could open them. Pollux's own backups are the exception: they are
// read together with their backing chain (cluster/backup/backupstore).
package diskimage
