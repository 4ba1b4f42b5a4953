package ipc

import (
	"errors"
	"time"
)

// OrderExport has a replica's process serve a fork of its disks alone on the socket that comes along, within the limits of Fork.
const OrderExport = "export"

// OrderExportStop has the process end that export. Why is what its reader is told.
const OrderExportStop = "export-stop"

// ErrExported is why there is no other fork meanwhile. Hours of a backup may hang on an export, so it does not give up its place.
var ErrExported = errors.New("the guest's disks are being exported, and its replica has one fork at a time")

// Export is a moment of a guest's disks that its replica keeps for a backup program.
type Export struct {
	Since time.Time `json:"since"`
	Until time.Time `json:"until"` // when it ends at the latest
	// KeptBytes are what the guest has overwritten since. Beyond RoomBytes they spill from memory to a file.
	KeptBytes int64 `json:"kept_bytes"`
	RoomBytes int64 `json:"room_bytes"`
}
