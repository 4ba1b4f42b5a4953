package disks

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/internal/cpuyield"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/undolog"
)

const (
	// sectorBytes is the unit in which reads through the page cache fail.
	sectorBytes = 4096
	// maxUnreadableBytes is how much of a disk a move may leave out. With more, the storage may only be offline.
	maxUnreadableBytes = 1 << 20
)

// copyVerified copies an idle disk to an empty file, and compares each block with its checksum. A block that differs is
// copied and listed as damaged. It keeps its checksum, so it is repaired from the other host when the guest starts, and
// never overwrites that host's.
func copyVerified(ctx context.Context, to *os.File, disk cbt.Disk, tracker *cbt.Tracker, progress func(at int64)) (mismatches int64, err error) {
	pass := tracker.NewPass(disk, true)
	defer pass.Close()
	pass.Repair = tracker.RecordCorrupt
	if err := cmp.Or(to.Truncate(disk.Size()), pass.Plan(ctx, nil)); err != nil {
		return 0, err
	}
	yield, done := cpuyield.Begin()
	defer done()
	err = pass.Copy(ctx, &salvager{disk: disk, tracker: tracker}, &sparseFile{File: to, wrote: func(end int64) { progress(end); yield() }})
	return pass.Mismatches, err
}

// salvager reads zeros for bad sectors in blocks that have a checksum. Without one the zeros would be taken for the
// guest's data.
type salvager struct {
	disk       io.ReaderAt
	tracker    *cbt.Tracker
	unreadable int
}

func (s *salvager) ReadAt(p []byte, offset int64) (int, error) {
	if n, err := s.disk.ReadAt(p, offset); !backupstore.IsDamage(err) {
		return n, err
	}
	for sector := range slices.Chunk(p, sectorBytes) {
		if _, err := s.disk.ReadAt(sector, offset); backupstore.IsDamage(err) {
			if s.unreadable += len(sector); s.unreadable > maxUnreadableBytes {
				return 0, fmt.Errorf("%w, in more than a few sectors: check the storage", err)
			}
			if !s.repairable(offset) {
				return 0, fmt.Errorf("%w, in a block without a checksum: start the guest, so that scrubbing repairs it from the replica", err)
			}
			clear(sector)
		} else if err != nil {
			return 0, err
		}
		offset += int64(len(sector))
	}
	return len(p), nil
}

// repairable is false for a range that a resync has left out, because that is sent to the replica as soon as it is
// readable.
func (s *salvager) repairable(offset int64) bool {
	_, known := s.tracker.Checksum(offset / cbt.BlockBytes)
	return known && !slices.ContainsFunc(s.tracker.Damage(), func(d cbt.Damage) bool { return d.Kind == cbt.Unreadable && d.Overlaps(offset, sectorBytes) })
}

// sparseFile is a cbt.Target that leaves holes for zeros.
type sparseFile struct {
	*os.File
	writeback durable.Flusher
	wrote     func(end int64)
}

var zeroBlock [cbt.BlockBytes]byte

func (f *sparseFile) Data(data []byte, offset int64) error {
	for block := range slices.Chunk(data, cbt.BlockBytes) {
		if !bytes.Equal(block, zeroBlock[:len(block)]) {
			_, err := f.WriteAt(block, offset)
			if err = cmp.Or(err, f.writeback.Wrote(f.File, len(block))); err != nil {
				return err
			}
		}
		offset += int64(len(block))
	}
	f.wrote(offset)
	return nil
}

func (f *sparseFile) Zeros(offset, n int64) error {
	f.wrote(offset + n)
	return nil
}

// copyPart copies a disk's part of the previous copy, durably, if an interrupted resync has left one.
func copyPart(ctx context.Context, target, source string) error {
	if err := os.Remove(target); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if undolog.HeaderOf(source).ID == 0 {
		return nil
	}
	from, err := os.OpenFile(source, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer from.Close()
	info, err := from.Stat()
	if err != nil {
		return err
	}
	to, err := createFile(target)
	if err != nil {
		return err
	}
	defer to.Close()
	return cmp.Or(writeFrom(ctx, to, info.Size(), backupstore.Raw{File: from, Bytes: info.Size()}, func(int64) {}), durable.SyncDir(filepath.Dir(target)))
}
