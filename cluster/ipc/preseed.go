package ipc

import "github.com/pollux-ha/pollux/cluster/raftstate"

// CommandPreseed makes the primary of a protected guest copy its disks to Command.PreseedTarget, a process on a third
// host, and keep that copy nearly current until the term changes. Without a target it cancels the copy. A process that
// supports the command can also receive such a copy.
const CommandPreseed = "copy-ahead"

// CapSecondCopy is in Hello.Capabilities if the process can start a guest mirrored, and takes a CommandPreseed for a
// stopped guest whose copy has begun (raftstate.BeginCopy).
const CapSecondCopy = "second-copy"

// Preseed is the progress of a CommandPreseed.
type Preseed struct {
	To raftstate.ProcessID `json:"to"`
	// Round counts from 1. The first round covers the whole disks, and each later one what was written during the
	// previous round.
	Round int   `json:"round"`
	Bytes int64 `json:"bytes"` // covered in this round, out of Of; includes holes
	Of    int64 `json:"of"`
	Sent  int64 `json:"sent_bytes"` // in all rounds
	// Ready is true if more rounds would hardly shorten the time without protection, or if a stopped guest is copied.
	Ready bool   `json:"ready,omitempty"`
	Error string `json:"error,omitempty"` // of the last attempt, until the next one makes progress
	// Broke counts the attempts that failed after they began to copy, including those to earlier processes on that
	// host.
	Broke int `json:"broke,omitempty"`
}
