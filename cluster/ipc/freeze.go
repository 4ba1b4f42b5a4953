package ipc

import "time"

// Freeze is what a primary knows of file systems of its guest that the agent keeps from being written.
type Freeze struct {
	Until time.Time `json:"until,omitzero"` // when they are thawed, if nobody does it before; zero: none are known to be frozen
	// Ended is when the process has thawed file systems itself, and Why says for what reason. They stand until whoever froze them hears of it.
	Ended time.Time `json:"ended,omitzero"`
	Why   string    `json:"why,omitempty"`
	// FullBackup says why Windows may have taken the last freeze for a full backup. The daemon adds it.
	FullBackup FullBackup `json:"full_backup,omitempty"`
}

// FullBackup is the reason why a freeze could not be made copy-only.
type FullBackup string

// The reasons.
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
