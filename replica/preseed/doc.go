// Package preseed copies the disks of a protected guest from its primary to a third host, which is to be its replica. The old replica protects the guest
// meanwhile. When it is let go, the synchronization of the new one has only the memory to copy, and the regions of the disks that were written last.
//
// The copy is made in rounds, each like the comparison of a host that returns:
//
//	primary                                              third host
//	   |<------------------ disk base ----------------------| the base of its record: none, or that of the last round
//	   | begins a note with a new base; disks durable       |
//	   |------------------- disk changes ------------------>| what was written here since the old base
//	   |<------------------ disk digests -------------------| of what either has written; without a common base, of all
//	   |------------------- disk data --------------------->| the chunks that differ
//	   |------------------- disk base --------------------->| disks durable; its record begins anew with the new base
//
// Invariants. The copy is marked inconsistent before its first byte, and nothing here changes that. The new base is named only after every chunk was found
// equal, sent, or proved unchanged, and its note was begun before any of them was read. So a chunk that was read while the guest wrote it is in the note.
// Nothing else rests on this package: a synchronization treats the copy as it treats any other.
package preseed
