package store

import (
	"fmt"

	"github.com/pollux-ha/pollux/storage/durable"
)

// Stamps makes the disks durable, and returns the durable.Stamp of each. Nothing may write to them meanwhile.
func (s *Store) Stamps(check func() error) ([]string, error) { return s.stamps(true, check) }

// FixedStamps returns the stamps of the read-only disks, and "" for the others.
func (s *Store) FixedStamps(check func() error) ([]string, error) { return s.stamps(false, check) }

func (s *Store) stamps(all bool, check func() error) ([]string, error) {
	disks := s.Disks()
	stamps := make([]string, len(disks))
	for i, d := range disks {
		if !all && !d.ReadOnly {
			continue
		}
		var err error
		if stamps[i], err = d.stamp(check); err != nil {
			return nil, fmt.Errorf("inspect disk %s: %w", d.Name(), err)
		}
	}
	return stamps, nil
}

func (d *Disk) stamp(check func() error) (string, error) {
	if !d.ReadOnly {
		if err := d.file.Sync(); err != nil { // unlike Disk.Sync, this includes the file's times
			return "", err
		}
	}
	return durable.Stamp(d.file, d.Size(), d.preallocated, check)
}
