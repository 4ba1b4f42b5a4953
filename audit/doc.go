// Package audit implements the event log: a record of what happened to a host's guests, in a form that an auditor can
// verify. Each host has one log, written by its daemon and its data-plane processes.
//
// # Format
//
// A line is a JSON object, with its members in this order and without spaces between them:
//
//	{"seq":7,"time":"2026-01-31T09:00:00.123456789Z","host":"a","kind":"takeover","guest":"db","term":5,
//	 "actor":"daemon","detail":{"reason":"silence"},"prev":"<64 hex digits>","hash":"<64 hex digits>"}
//
// seq counts from 1 without gaps. prev is the hash of the previous line, or 64 zeros in the first. hash is the SHA-256
// of the line's bytes before `,"hash":`. guest, term, actor and detail are omitted if they are empty. Lines are at most
// MaxLine bytes long and end in a newline.
//
// The log consists of the active file at its path and the closed segments (see Limits), each named by that path and the
// number of its first line. The hash chain runs through all of them.
//
// # Guarantees
//
//   - Append returns nil only after the line is durable (fsync). After an error the caller must not
//     make the change that it was about to log.
//   - Record does the same for events that may repeat on their own. If the log has had the same event
//     recently, Record only counts it, durably, in the file at path + ".counts". A later line summarizes these
//     events: it is the newest of them, with "count", "first" and "last" (times) in its detail.
//   - This package never truncates an acknowledged line. The next writer truncates what a crash has left of
//     an unacknowledged append, and preserves those bytes in an event. Such a torn line lacks its newline, or
//     contains whole sectors of zeros.
//   - A closed segment is deleted only after a log-trim event that names its last line. The first remaining segment
//     continues that line.
//   - If the file is moved, truncated or replaced while in use, its writers continue with a log-break event
//     that names the last known line. Verify reports the missing lines.
//   - Any other damage stops writing, with an error that names the line. An auditor must then decide.
//
// Open opens a log for writing. History queries a log while others write to it, reading from the end and using an index
// (path + ".index", which may be missing or wrong at any time). Verify checks the whole log.
//
// The chain reveals a line that was changed, inserted, removed or moved. It cannot reveal truncation at a line
// boundary, or a writer that has recomputed all hashes. That takes another party that keeps the head (Summary) or a
// copy (History.Raw), as the members of a cluster do for each other. Nor does the chain cover events that are counted
// but not yet summarized (History.Counted).
package audit
