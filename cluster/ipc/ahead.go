package ipc

import "github.com/pollux-ha/pollux/cluster/raftstate"

// OrderAhead has the primary of a protected guest copy its disks to Order.Ahead, a process on a third host, and keep that copy close to them until the term
// changes. Without such a peer it gives that up. A process that follows the order also takes such a copy.
const OrderAhead = "copy-ahead"

// Ahead is how far a primary is with that.
type Ahead struct {
	To raftstate.ProcessID `json:"to"`
	// Round counts from 1. The first goes through all of the disks, and each further one through what was written during the one before.
	Round int   `json:"round"`
	Bytes int64 `json:"bytes"` // that the round has passed, of Of: of the disks, holes included
	Of    int64 `json:"of"`
	Sent  int64 `json:"sent_bytes"` // in all rounds
	// Ready says that more rounds would hardly shorten the time without protection.
	Ready bool   `json:"ready,omitempty"`
	Error string `json:"error,omitempty"` // of the last attempt, until the next one gets anywhere
	// Broke counts the attempts that had begun to copy and failed, those to earlier processes on that host included.
	Broke int `json:"broke,omitempty"`
}
