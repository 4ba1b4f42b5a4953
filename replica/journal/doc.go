// Package journal is the replica's write-ahead log. It keeps committed disk writes in a file until they are durable on
// the disks, so that after a crash of the replica's host each disk recovers to an epoch boundary.
//
// The file consists of 4,096-byte blocks, so that no write touches a block that already holds durable data. All
// integers are little endian:
//
//	block 0, block 1   two header slots, written alternately: magic "PXJH", format, slot number,
//	                   generation, done (the latest record known to be on the disks), segment size, CRC32C
//	2 segments         each: one block of segment header (magic "PXJS", generation, number of its
//	                   first record, CRC32C), then records
//	record             magic "PXJR", generation, number, term, epoch, count, length and XXH3-64 of the
//	                   body, CRC32C of the header; body: count x {disk u8, kind u8, offset u64, length
//	                   u64, data}; padded to a block. Kind 1 is a zeroed range, kind 2 a zeroed and
//	                   deallocated range; neither has data
//
// This is format 2, as recorded in the headers. Format 1 had no kind and a u32 length. It can still be read, and the
// Reset that follows invalidates all of it.
//
// A record holds a whole epoch: either it is present with a valid checksum, or the epoch was never journalled. Records
// are numbered consecutively, and replay discards everything after a gap or a damaged record. A new generation
// invalidates all earlier records.
//
// Invariants:
//
//   - Space for an epoch is reserved before the epoch is acknowledged.
//   - A segment is reused only after its records are durable on the disks and the header durably records that.
package journal
