package store

import (
	"fmt"

	"github.com/pollux-ha/pollux/storage/durable"
)

// Stamps makes the disks durable, and returns the durable.Stamp of each. Nothing may write to them meanwhile.
func (s *Store) Stamps(goOn func() error) ([]string, error) { return s.stamps(true, goOn) }

// FixedStamps returns the stamps of the read-only disks, and "" for the others.
func (s *Store) FixedStamps(goOn func() error) ([]string, error) { return s.stamps(false, goOn) }

func (s *Store) stamps(all bool, goOn func() error) ([]string, error) {
	disks := s.Disks()
	stamps := make([]string, len(disks))
	for i, d := range disks {
		if !all && !d.ReadOnly {
			continue
		}
		var err error
		if stamps[i], err = d.stamp(goOn); err != nil {
			return nil, fmt.Errorf("inspect disk %s: %w", d.Name(), err)
		}
	}
	return stamps, nil
}

func (d *Disk) stamp(goOn func() error) (string, error) {
	if !d.ReadOnly {
		if err := d.file.Sync(); err != nil { // unlike Disk.Sync, this includes the file's times
			return "", err
		}
	}
	return durable.Stamp(d.file, d.Size(), d.whole, goOn)
}
