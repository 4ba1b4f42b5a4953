// Package nbdexport offers one moment of a running guest's disks to backup programs, read-only over NBD. It is the work of `pollux guest export`, in that
// command's own process.
//
// The moment is a fork of the guest's replica (moment.go), or a restore point (point.go). QEMU's qemu-nbd speaks NBD, one for each disk (server.go), and reads the fork through a
// file system that is mounted nowhere (files.go). What has changed follows from sums of the content, of which the caller keeps the earlier ones
// (sums.go) and the replica caches the present ones (package cbt).
// So the cluster remembers nothing of exports, and no takeover, restore or failed backup can make a list of changes wrong.
//
// Invariants. A client reads the bytes of the moment or nothing. A backup program is told to end before any of its reads fails. New sums are kept only
// after it has succeeded. Whatever ends the command ends the fork and the servers.
package nbdexport
