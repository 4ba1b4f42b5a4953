// Package preseed copies a protected guest's disks from its primary to a third host that will become its replica. The
// old replica keeps protecting the guest meanwhile. Once it is released, the new replica's sync has to copy only the
// memory and the most recently written disk regions.
//
// The copy proceeds in rounds, each of which works like the resync of a returning host. A change set
// (store.Store.BeginChangeSet) tracks the regions written on the primary since a base.
//
//	primary                                              third host
//	   |<------------------ disk base ----------------------| its record's base: none, or the last round's
//	   | starts a change set at a new base; syncs the disks |
//	   |------------------- disk changes ------------------>| regions written on the primary since the old base
//	   |<------------------ disk digests -------------------| of regions either has written; of all if no common base
//	   |------------------- disk data --------------------->| the chunks that differ
//	   |------------------- disk base --------------------->| syncs the disks; restarts its record at the new base
//
// Invariants:
//
//   - The copy is marked inconsistent before its first byte is written. It stays so while the guest runs.
//   - The new base is sent only after every chunk has been found equal, sent, or proved unchanged, and its
//     change set starts before any chunk is read. A chunk that was read while the guest wrote to it is
//     therefore in the change set.
//
// A sync treats the copy of a running guest like any other. The disks of a stopped guest are copied to its second host
// in the same way, in a single round, after which they are current.
package preseed
