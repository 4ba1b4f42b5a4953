package ipc

import "time"

// Freeze is the primary's record of guest file systems that the guest agent has frozen.
type Freeze struct {
	Until time.Time `json:"until,omitzero"` // deadline for the automatic thaw; zero if none are known to be frozen
	// Ended is when the process thawed the file systems itself, and Why is the reason. Both stay set until the client
	// that froze them has been informed.
	Ended time.Time `json:"ended,omitzero"`
	Why   string    `json:"why,omitempty"`
	// FullBackup is why Windows may have treated the last freeze as a full backup. The daemon sets it.
	FullBackup FullBackup `json:"full_backup,omitempty"`
}

// FullBackup is the reason why a freeze could not be made copy-only.
type FullBackup string

// The values of FullBackup.
const (
	OldAgent     FullBackup = "old-agent"
	OptionNotSet FullBackup = "option-not-set"
)

// The registry value that makes the freezes of QEMU's agent copy-only (VSS_BT_COPY).
const (
	VSSService  = "QEMU Guest Agent VSS Provider"
	VSSKey      = `HKLM\SYSTEM\CurrentControlSet\Services\` + VSSService
	VSSOption   = "VssOption"
	VSSCopyOnly = 5
)
