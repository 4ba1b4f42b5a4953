package nbdexport

import (
	"fmt"
	"io"

	"github.com/pollux-ha/pollux/replica/fork"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// Snapshot is a guest's disks at one point in time.
type Snapshot struct {
	Disks []Disk
	// Done is closed when the disks can no longer be read, and Err then returns the reason.
	Done <-chan struct{}
	Err  func() error
}

// Disk is a disk of a Snapshot. Reads must be within its size.
type Disk struct {
	Name string
	io.ReaderAt
	Size     int64
	Tracking Tracking // nil if the replica does not support it
}

// Tracking finds holes and checksums without reading the disk. See fork.Disk.
type Tracking interface {
	Extent(offset int64) (from, to int64, err error)
	Sums(segment int64, into *cbt.Sums) error
}

func (d Disk) tracking() Tracking {
	if d.Tracking == nil {
		return untracked{d}
	}
	return d.Tracking
}

// Open waits for the snapshot of the replica at the other end of conn. names has an entry for each of its disks; an
// empty name omits that disk.
func Open(conn io.ReadWriter, names []string) (Snapshot, error) {
	f, err := fork.Open(conn, 0)
	if err != nil {
		return Snapshot{}, err
	}
	disks, err := f.Disks()
	if err != nil {
		return Snapshot{}, err
	}
	if len(disks) != len(names) {
		return Snapshot{}, fmt.Errorf("the replica has %d disks but the guest has %d: retry when the hardware change is complete", len(disks), len(names))
	}
	m := Snapshot{Done: f.Done(), Err: f.Err}
	for i, d := range disks {
		disk := Disk{Name: names[i], ReaderAt: d, Size: d.Size()}
		if f.Tracked {
			disk.Tracking = d
		}
		if names[i] != "" {
			m.Disks = append(m.Disks, disk)
		}
	}
	return m, nil
}
