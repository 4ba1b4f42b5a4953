package ipc

// CommandSendChanges makes the process stream its disks for a recovery site's standby, like a CommandBackup with Near
// and Track. One command covers all disks. It runs beside backups, and reports its failure as a StreamError only.
const CommandSendChanges = "send-changes"

// Changes are the options of CommandSendChanges.
type Changes struct {
	Site string `json:"site"`
	// ID identifies this update, and Base the one that the site has. If the process has sent Base, it needs no checksums.
	ID   string `json:"id"`
	Base string `json:"base,omitempty"`
	// Disks are the numbers of the disks to send.
	Disks        []int  `json:"disks"`
	ReserveBytes uint64 `json:"reserve_bytes,omitempty"` // as in StreamOptions
}

// Fail reports why the stream ends.
func (d *BackupDisk) Fail(why error) error { return d.sendData(StreamError, []byte(why.Error()), 0) }

// Checksums sends those of the blocks that the next call of Data sends.
func (d *BackupDisk) Checksums(sums []byte) error { return d.sendData(StreamChecksums, sums, 0) }
