package snapshotstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"

	"github.com/zeebo/xxh3"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
)

var errModified = fmt.Errorf("%w: the snapshot's modification time has changed, and it has no checksums yet", backupstore.ErrDamaged)

// Checked returns a disk whose reads are compared with the snapshot's checksums, if it has any yet. It is closed with
// the snapshot.
func (r *Reflink) Checked(disk string) (backupstore.Source, error) {
	f, info, err := r.openFile(r.file(disk) + sumsSuffix)
	switch {
	case err == nil:
		r.sums = append(r.sums, f)
		if info.Size() != roundUp(r.Disks[disk].Bytes)/blockBytes*sumBytes {
			return nil, fmt.Errorf("%s: %w: its checksum file has the wrong size", r.file(disk), backupstore.ErrDamaged)
		}
		return checkedDisk{r.file(disk), r.Disks[disk], backupstore.StoredRaw(f, info.Size())}, nil
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case r.touched:
		return nil, errModified
	}
	return r.Disks[disk], nil
}

type checkedDisk struct {
	name       string
	data, sums backupstore.Raw
}

func (d checkedDisk) Size() int64 { return d.data.Bytes }

func (d checkedDisk) ReadAt(p []byte, off int64) (int, error) {
	return backupstore.ReadAligned(p, off, d.Size(), func(data []byte, off int64) error {
		sums := make([]byte, len(data)/blockBytes*sumBytes)
		_, errData := d.data.ReadAt(data, off)
		_, errSums := d.sums.ReadAt(sums, off/blockBytes*sumBytes)
		if err := errors.Join(errData, errSums); err != nil {
			return err
		}
		for ; len(data) > 0; data, sums, off = data[blockBytes:], sums[sumBytes:], off+blockBytes {
			if xxh3.Hash(data[:blockBytes])^zeroHash != binary.LittleEndian.Uint64(sums) {
				return fmt.Errorf("%s: %w: checksum mismatch at byte %d", d.name, backupstore.ErrDamaged, off)
			}
		}
		return nil
	})
}

// NextData consults both files, because damage may have left a hole in either.
func (d checkedDisk) NextData(at int64) (int64, error) {
	data, errData := d.data.NextData(at)
	sum, errSums := d.sums.NextData(at / blockBytes * sumBytes)
	return max(at, min(data, sum/sumBytes*blockBytes)), errors.Join(errData, errSums)
}

func (d checkedDisk) DataUntil(at int64) (int64, error) {
	data, errData := d.data.DataUntil(at)
	sum, errSums := d.sums.DataUntil(at / blockBytes * sumBytes)
	return min(d.Size(), max(data, sum/sumBytes*blockBytes)), errors.Join(errData, errSums)
}
