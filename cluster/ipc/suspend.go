package ipc

import (
	"fmt"
	"path/filepath"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// OrderSuspend has the primary stop its guest for good, and ask for a Stop after which both copies are saved.
const OrderSuspend = "suspend"

// ExitUnusable is the exit code of a process that was to resume its guest, and has found that this host's image will never do for that.
const ExitUnusable = 13

// MemoryName is the name of an image in the guest's directory, with the term of its suspension. One that is not whole has more behind it.
const MemoryName = "memory-%d.img"

// MemoryFile is the image of the suspension of a term. It has this name only when it is whole and durable.
func MemoryFile(dir string, t raftstate.Term) string {
	return filepath.Join(dir, fmt.Sprintf(MemoryName, t))
}

// RestoredFile lies beside an image that has come from a snapshot. It has a list in JSON: the durable.Stamp of each disk that has come with it, and
// an empty text for one that is read-only.
func RestoredFile(dir string, t raftstate.Term) string { return MemoryFile(dir, t) + ".disks" }

// Memory is how far a process is with writing or reading the image of a suspended guest.
type Memory struct {
	Bytes uint64 `json:"bytes"` // of the guest's memory that have been gone through, of Of
	Of    uint64 `json:"of"`
	// Read says that the guest can go on in this process.
	Read bool `json:"read,omitempty"`
	// NoRoom says that the image can't be written until there is room for it.
	NoRoom bool `json:"no_room,omitempty"`
}

// EncryptsMemory is in Hello.Follows of a process that honours EncryptTo.
const EncryptsMemory = "encrypts-memory"
