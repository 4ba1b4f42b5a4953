package nbdexport

import (
	"fmt"
	"io"

	"github.com/pollux-ha/pollux/replica/fork"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// Moment is a guest's disks as they were at one time.
type Moment struct {
	Disks []Disk
	// Over is closed when they can't be read any more, and Why says why then.
	Over <-chan struct{}
	Why  func() error
}

// Disk is one of a Moment. Reads are within its size.
type Disk struct {
	Name string
	io.ReaderAt
	Size     int64
	Tracking Tracking // nil: the replica has none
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

// Open waits for the moment of the replica at the other end of a connection. names are those of all its disks; "": that one is left out.
func Open(conn io.ReadWriter, names []string) (Moment, error) {
	f, err := fork.Open(conn, 0)
	if err != nil {
		return Moment{}, err
	}
	disks, err := f.Disks()
	if err != nil {
		return Moment{}, err
	}
	if len(disks) != len(names) {
		return Moment{}, fmt.Errorf("the replica has %d disks but the guest has %d: retry when the hardware change is complete", len(disks), len(names))
	}
	m := Moment{Over: f.Done(), Why: f.Err}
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
