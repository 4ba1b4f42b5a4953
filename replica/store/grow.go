package store

import (
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/replica/writeintent"
)

// Growable reports whether the disks can grow while the guest runs. Files can, because the new part reads as zeros on
// both hosts. The new part of a block device holds arbitrary data.
func (s *Store) Growable() bool {
	return !slices.ContainsFunc(s.all(), func(d *Disk) bool { return !d.ReadOnly && d.device != nil })
}

// Grow extends the disk files that are smaller than sizes, while the guest or its primary writes to them. It reports
// whether any has grown.
func (s *Store) Grow(sizes []uint64) (grown bool, err error) {
	if disks := s.all(); slices.Equal(grownSizes(disks, sizes), sizesOf(disks)) {
		return false, nil
	}
	s.changing.Lock()
	defer s.changing.Unlock()
	disks := s.all()
	err = s.unlessHung(func() error { return s.watch.Do(func() error { return s.grow(disks, grownSizes(disks, sizes)) }) })
	return err == nil, err
}

// openSize returns the size with which a disk is opened: its file may not have grown yet.
func (c DiskConfig) openSize() int64 {
	if info, err := os.Stat(c.Path); err == nil && !c.ReadOnly && info.Mode().IsRegular() && slices.Contains(c.Grown, uint64(info.Size())) {
		return info.Size()
	}
	return c.Size
}

// growOpened extends the disks that were resized while no process had them open. Their checksums and the write-intent
// bitmap must be open already.
func (s *Store) growOpened(cfg Config) error {
	disks := s.all()
	to := sizesOf(disks)
	for i, c := range cfg.Disks {
		to[i] = c.Size
	}
	if slices.Equal(to, sizesOf(disks)) {
		return nil
	}
	defer s.keepTimes()()
	err := s.grow(disks, to)
	for _, d := range disks {
		d.preallocate()
	}
	return err
}

// preallocate reserves the space of a disk with DiskConfig.Preallocated. If that fails, the disk is treated like any
// other.
func (d *Disk) preallocate() {
	if d.preallocated && !d.ReadOnly && d.device == nil && !d.allocated() {
		_ = unix.Fallocate(int(d.file.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, d.Size())
	}
}

// grownSizes returns the disks' sizes after growing.
func grownSizes(disks []*Disk, sizes []uint64) []int64 {
	to := sizesOf(disks)
	for i, d := range disks {
		if i < len(sizes) && !d.ReadOnly && d.device == nil {
			to[i] = max(to[i], int64(sizes[i]))
		}
	}
	return to
}

func (s *Store) grow(disks []*Disk, to []int64) error {
	for i, d := range disks {
		if to[i] == d.Size() {
			continue
		}
		written := d.lastWritten()
		err := d.file.Truncate(to[i])
		if d.backdate(written); err == nil {
			err = d.file.Sync()
		}
		if err != nil {
			return fmt.Errorf("resize disk %s to %d bytes: %w", d.Name(), to[i], err)
		}
	}
	if err := s.resizeRecord(disks, to); err != nil {
		return err
	}
	for i, d := range disks { // only now may the new part be written
		d.size.Store(to[i])
	}
	return nil
}

// resizeRecord adapts the write-intent bitmap to these disks and sizes.
func (s *Store) resizeRecord(disks []*Disk, sizes []int64) error {
	s.gate.dropChangeSets()
	if s.record == nil {
		return nil
	}
	id, _, err := identity(disks, sizes)
	if err != nil {
		return err
	}
	s.allocateRecord(writeintent.Config{Sizes: sizes})
	s.setLayout(id, disks, sizes)
	return s.record.Grow(sizes, id)
}
