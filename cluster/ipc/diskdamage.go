package ipc

import "fmt"

// CapBlockQueries is in Hello.Capabilities if the process answers the stream's block queries, adopts partial bases and
// pauses its digests.
const CapBlockQueries = "block-queries"

// FirmwareDisk stands for the firmware's flash memory in DiskDamage.
const FirmwareDisk = -1

// DiskDamage is a range of this host's copy of a disk that could not be repaired.
type DiskDamage struct {
	Disk   int    `json:"disk"`
	Offset int64  `json:"offset"`
	Bytes  int64  `json:"bytes"`
	Kind   string `json:"kind"` // a cbt.Kind
}

// DiskName returns the disk's name for display.
func (d DiskDamage) DiskName() string {
	if d.Disk == FirmwareDisk {
		return "the firmware disk"
	}
	return fmt.Sprintf("disk %d", d.Disk)
}

func (d DiskDamage) String() string {
	what := "are damaged"
	switch d.Kind {
	case "corrupt":
		what = "do not match their checksum, and could not be repaired"
	case "conflict":
		what = "differ between the hosts, and no checksum decides, so both versions are kept"
	case "unreadable":
		what = "are unreadable, and could not be replicated"
	case "lost":
		what = "may be wrong, because they were damaged on the host that they were synchronized from"
	}
	return fmt.Sprintf("%d bytes at offset %d of %s %s", d.Bytes, d.Offset, d.DiskName(), what)
}

// MarkSuspect reports that the backup contains damaged data.
func (d *BackupDisk) MarkSuspect(what string) error {
	return d.sendData(StreamSuspect, []byte(what), 0)
}
