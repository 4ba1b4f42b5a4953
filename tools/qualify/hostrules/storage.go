package hostrules

import (
	"cmp"
	"strings"

	"github.com/pollux-ha/pollux/tools/qualify"
)

// Encryption describes the block devices below a file system. It is empty if they are unknown.
type Encryption struct {
	Formats     []string // of the dm-crypt layers: "LUKS2"
	Unencrypted []string // disks that data reaches without passing a dm-crypt layer
}

// Encryption and reflinks are the site's choice, so their absence is reported without a warning.
func (d Disk) encryption() qualify.Check {
	q := d.question("encryption", "Encryption of")
	formats, disks := strings.Join(d.Encryption.Formats, ", "), strings.Join(d.Encryption.Unencrypted, ", ")
	switch {
	case formats != "" && disks != "":
		return q.Warning("only partly encrypted: data reaches "+disks+" unencrypted", "Put every member of the volume or array on LUKS, or LUKS on top of it.")
	case formats != "":
		return q.Passed("encrypted with " + formats)
	case disks != "":
		return q.Passed("not encrypted by this host: unless the hardware encrypts, anyone with " + disks + " can read the data. LUKS prevents that")
	}
	return q.Passed("unknown: no block device is visible below " + cmp.Or(d.FileSystem, "the file system"))
}

func (d Disk) reflink() qualify.Check {
	q, name := d.question("reflink", "Reflinks in"), cmp.Or(d.FileSystem, "the file system")
	if d.Reflinks {
		return q.Passed(name + " supports reflinks: snapshots and clones share blocks with their disk")
	}
	return q.Passed(name + " has no reflinks here: each snapshot and clone is a full copy. XFS with reflink=1 and Btrfs avoid that")
}
