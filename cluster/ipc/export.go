package ipc

import (
	"errors"
	"time"
)

// CommandExport makes a replica's process serve a disk-only fork on the attached socket, within the limits of
// Command.Fork.
const CommandExport = "export"

// CommandExportStop ends the export. Command.Reason is passed on to its reader.
const CommandExportStop = "export-stop"

// ErrExported rejects another fork during an export. An export is never preempted, because hours of backup work may
// depend on it.
var ErrExported = errors.New("the guest's disks are being exported, and its replica has one fork at a time")

// Export is a point-in-time view of a guest's disks that its replica keeps for backup software.
type Export struct {
	Since time.Time `json:"since"`
	Until time.Time `json:"until"` // the deadline
	// KeptBytes is the amount of saved data that the guest has since overwritten. Beyond RoomBytes it spills from
	// memory to a file.
	KeptBytes int64 `json:"kept_bytes"`
	RoomBytes int64 `json:"room_bytes"`
}
