package disks

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// resize extends a disk file that no guest has used to the size in its spec. It returns an error if a file is larger,
// or was truncated. The data plane extends the others, because it has to keep their checksums and the record of changes
// valid.
func resize(path string, number int, d raftstate.DiskSpec) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("inspect disk %d: %w", number, err)
	}
	switch have, want := uint64(info.Size()), d.SizeBytes; {
	case have > want:
		return fmt.Errorf("%s has %d bytes, but the guest's disk %d needs %d: put a file of that size there", path, have, number, want)
	case isTruncated(path, d, have):
		return fmt.Errorf("%s has %d bytes, the guest's disk %d has %d: the file was truncated; restore it", path, have, number, want)
	case have < want && readMarker(path).State == "":
		// An operator's image for the first start, or a file whose creation was interrupted.
		if err := os.Truncate(path, int64(want)); err != nil {
			return fmt.Errorf("grow disk %d to its size: %w", number, err)
		}
	}
	return nil
}

// padFirmware extends a source VM's UEFI variables to the size of the firmware's disk. An operator may put them there
// until the first start, when the second copy has given that disk a marker already.
func padFirmware(path string, d raftstate.DiskSpec) error {
	if info, err := os.Stat(path); err == nil && uint64(info.Size()) < d.SizeBytes {
		if err := os.Truncate(path, int64(d.SizeBytes)); err != nil {
			return fmt.Errorf("grow the firmware's disk to its size: %w", err)
		}
	}
	return nil
}

// isTruncated reports whether a disk file of size have has lost its end.
func isTruncated(path string, d raftstate.DiskSpec, have uint64) bool {
	return have < d.SizeBytes && (d.ReadOnly || readMarker(path).State != "") && !slices.Contains(d.Grown, have)
}
