// Package nbdexport serves a point-in-time snapshot of a running guest's disks to backup programs, read-only over NBD.
// It implements `pollux guest export`, and runs in that command's process.
//
// The snapshot is a fork of the guest's replica (snapshot.go) or a restore point (point.go). One qemu-nbd process
// serves each disk (server.go), and reads it through a detached FUSE mount (files.go). Changes are found by comparing
// checksums of the content: the caller keeps the previous ones (sums.go), and the replica caches the current ones
// (package cbt). The cluster therefore keeps no state for exports, and no failover, restore or failed backup can make a
// list of changes wrong.
//
// Invariants: A client reads the snapshot's bytes or nothing. A backup program is signaled to exit before any of its
// reads fails. New checksums are saved only after it has succeeded. However the command ends, the fork and the servers
// end with it.
package nbdexport
