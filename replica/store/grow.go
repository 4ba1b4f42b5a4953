package store

import (
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/replica/writeintent"
)

// Growable says whether the disks can become larger while the guest runs. Files can: what is new reads as zeros on both hosts. Behind the end of a
// block device there is whatever somebody has left.
func (s *Store) Growable() bool {
	return !slices.ContainsFunc(s.all(), func(d *Disk) bool { return !d.ReadOnly && d.device != nil })
}

// Grow makes disks as large as sizes say, where they are smaller files, while a guest or its primary writes to them. It reports whether one has
// grown.
func (s *Store) Grow(sizes []uint64) (grown bool, err error) {
	if disks := s.all(); slices.Equal(larger(disks, sizes), sizesOf(disks)) {
		return false, nil
	}
	s.changing.Lock()
	defer s.changing.Unlock()
	disks := s.all()
	err = s.unlessHung(func() error { return s.watch.Do(func() error { return s.grow(disks, larger(disks, sizes)) }) })
	return err == nil, err
}

// openSize is the size with which a disk is opened: its file may not have grown yet.
func (c DiskConfig) openSize() int64 {
	if info, err := os.Stat(c.Path); err == nil && !c.ReadOnly && info.Mode().IsRegular() && slices.Contains(c.Grown, uint64(info.Size())) {
		return info.Size()
	}
	return c.Size
}

// growOpened extends the disks that were resized while no process had them. Their checksums and the record are open by now.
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

// preallocate reserves the space of a disk with DiskConfig.Whole. If that fails, the disk is treated as any other.
func (d *Disk) preallocate() {
	if d.whole && !d.ReadOnly && d.device == nil && !d.allocated() {
		_ = unix.Fallocate(int(d.file.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, d.Size())
	}
}

// larger are the sizes that disks have once they have grown.
func larger(disks []*Disk, sizes []uint64) []int64 {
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
	if err := s.layRecord(disks, to); err != nil {
		return err
	}
	for i, d := range disks { // now it may be written there
		d.size.Store(to[i])
	}
	return nil
}

// layRecord makes the record of changes one of these disks, with these sizes.
func (s *Store) layRecord(disks []*Disk, sizes []int64) error {
	s.gate.dropNotes()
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
