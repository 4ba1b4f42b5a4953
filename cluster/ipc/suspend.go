package ipc

import (
	"fmt"
	"path/filepath"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// CommandSuspend makes the primary stop its guest permanently and propose a Stop, after which both copies are saved.
const CommandSuspend = "suspend"

// ExitUnusable is the exit code of a process that can't resume its guest because this host's image is permanently
// unusable.
const ExitUnusable = 13

// MemoryName is the format of an image's name in the guest's directory, given the term of its suspension. An incomplete
// image has a further suffix.
const MemoryName = "memory-%d.img"

// MemoryFile returns the path of the image of the suspension in term t. The file has this name only once it is complete
// and durable.
func MemoryFile(dir string, t raftstate.Term) string {
	return filepath.Join(dir, fmt.Sprintf(MemoryName, t))
}

// RestoredFile returns the path of the file that accompanies an image restored from a snapshot. It holds a JSON list
// with the durable.Stamp of each restored disk, or an empty string for a read-only disk.
func RestoredFile(dir string, t raftstate.Term) string { return MemoryFile(dir, t) + ".disks" }

// Memory is the progress of writing or reading the image of a suspended guest.
type Memory struct {
	Bytes uint64 `json:"bytes"` // of guest memory processed so far, out of Of
	Of    uint64 `json:"of"`
	// Read is true once the guest can resume in this process.
	Read bool `json:"read,omitempty"`
	// NoRoom is true while writing the image waits for free space.
	NoRoom bool `json:"no_room,omitempty"`
}

// CapMemoryEncryption is in Hello.Capabilities if the process honours EncryptTo.
const CapMemoryEncryption = "encrypts-memory"
