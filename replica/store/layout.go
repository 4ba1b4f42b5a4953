package store

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"slices"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/writeintent"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// After a crash, a disk's checksums are valid only outside the regions in the write-intent bitmap. That bitmap becomes
// invalid when a disk is added or removed. Its file therefore also lists the disks that it covers, so that the
// remaining ones can still find their regions in it.

// layoutOffset is the position of the layout in the bitmap's file, in the sector of cbt.RecordExit.
const layoutOffset = 576

// layout lists the disks that a write-intent bitmap covers.
type layout struct {
	Identity [16]byte // of the bitmap
	Disks    [raftstate.MaxDisks + 1]layoutEntry
}

type layoutEntry struct {
	Identity [8]byte
	Size     int64 // 0 if there is no such disk
}

func describeDisk(d *Disk, size int64) layoutEntry {
	id, _, _ := identity([]*Disk{d}, []int64{size}) // zero after an error, which the bitmap's own identity reports
	return layoutEntry{[8]byte(id[:]), size}
}

// setLayout sets the layout for saveLayout.
func (s *Store) setLayout(id [16]byte, disks []*Disk, sizes []int64) {
	l := &layout{Identity: id}
	for i, d := range disks[:min(len(disks), len(l.Disks))] {
		l.Disks[i] = describeDisk(d, sizes[i])
	}
	if s.layout.Store(l); !s.Base().IsZero() {
		s.saveLayout()
	}
}

// saveLayout is best effort, and becomes durable with the bitmap's next write. Without it the checksums are computed
// again.
func (s *Store) saveLayout() {
	if l := s.layout.Load(); l != nil {
		b, _ := binary.Append(nil, binary.LittleEndian, l) // it has a fixed size
		_, _ = s.rfile.WriteAt(binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(b)), layoutOffset)
	}
}

func (s *Store) readLayout() (l layout, ok bool) {
	size := binary.Size(l)
	b := make([]byte, size+4)
	if _, err := s.rfile.ReadAt(b, layoutOffset); err != nil || binary.LittleEndian.Uint32(b[size:]) != crc32.ChecksumIEEE(b[:size]) {
		return l, false
	}
	_, err := binary.Decode(b, binary.LittleEndian, &l)
	return l, err == nil
}

// recoverFromOtherLayout reads a bitmap that was written for other disks than those of c, before opening it invalidates
// it. It saves the written regions of each disk that still exists.
func (s *Store) recoverFromOtherLayout(c writeintent.Config) {
	l, ok := s.readLayout()
	if !ok || l.Identity == c.Identity {
		return
	}
	var kept []*Disk
	var indexes []int
	for _, d := range s.all() {
		if i := slices.Index(l.Disks[:], describeDisk(d, d.Size())); i >= 0 {
			kept, indexes = append(kept, d), append(indexes, i)
		}
	}
	c.Identity, c.Sizes, c.DistrustReason = l.Identity, nil, ""
	for _, d := range l.Disks {
		c.Sizes = append(c.Sizes, d.Size)
	}
	var err error
	if _, c.LastWrite, err = identity(kept, sizesOf(kept)); err != nil {
		return
	}
	old := writeintent.Open(readOnlyRecord{s.rfile}, c)
	base, _ := old.Base()
	since := old.Since(base)
	for k, d := range kept {
		d.recovery = recoveryOf(since, indexes[k])
	}
}

// readOnlyRecord keeps an outdated layout from invalidating a valid bitmap.
type readOnlyRecord struct{ io.ReaderAt }

func (readOnlyRecord) WriteAt([]byte, int64) (int, error) { return 0, errors.ErrUnsupported }
func (readOnlyRecord) Truncate(int64) error               { return errors.ErrUnsupported }
func (readOnlyRecord) Sync() error                        { return errors.ErrUnsupported }

// recoveryOf returns the written regions of the disk with an index.
func recoveryOf(since *checkpoint.DiskChanges, disk int) cbt.Recovery {
	return cbt.Recovery{Base: since.Base, Written: func(yield func(offset, n int64) bool) {
		region, end := int64(since.RegionBytes), int64(len(since.Disks[disk]))*64
		for at := since.Next(disk, 0, end); at < end && yield(at*region, region); {
			at = since.Next(disk, at+1, end)
		}
	}}
}
