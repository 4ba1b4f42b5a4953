package nbdexport

import (
	"archive/zip"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"

	"github.com/google/renameio/v2"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/encryption"
)

// A checksum file is a zip archive with one of these comments, and a member for each disk. In format 1 a member has the
// cbt.Sum of each block. In format 2 it has the number of blocks, then the index and the cbt.Sums of each segment with
// data. Numbers are 64-bit little-endian.
const denseComment, sumsComment = "pollux sums 1", "pollux sums 2"

// earlier is a previous snapshot to compare with.
type earlier interface {
	// sums returns the checksums of a disk.
	sums(disk string) (checksums, error)
	io.Closer
}

// openEarlier opens an image of a guest's backup, or a checksum file.
func openEarlier(path, guest string, keys encryption.Keys) (earlier, error) {
	if backupstore.IsImageName(filepath.Base(path)) {
		w, err := backupstore.OpenBackupOf(path, guest, keys)
		return backup{w}, err
	}
	z, err := zip.OpenReader(path)
	if err == nil && z.Comment != sumsComment && z.Comment != denseComment {
		z.Close()
		err = zip.ErrFormat
	}
	if errors.Is(err, zip.ErrFormat) {
		err = errors.New("neither a complete --sums file nor a backup image")
	}
	return sumsFile{z}, err
}

type backup struct{ *backupstore.Backup }

func (b backup) sums(disk string) (checksums, error) {
	if c := b.Disks[disk]; c != nil {
		return sparseChecksums(c.Size(), c.NextData, c.SegmentSums), nil
	}
	return noChecksums, nil
}

type sumsFile struct{ *zip.ReadCloser }

func (z sumsFile) sums(disk string) (c checksums, err error) {
	f, err := z.Open(disk)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return noChecksums, nil
	case err != nil:
		return c, err
	case z.Comment == denseComment:
		return readDense(f)
	}
	err = binary.Read(f, binary.LittleEndian, &c.blocks)
	last := int64(-1)
	c.next = func(into *cbt.Sums) (segment int64, err error) {
		switch err := binary.Read(f, binary.LittleEndian, &segment); {
		case errors.Is(err, io.EOF) && c.blocks >= 0:
			return noSegment, nil
		case err != nil || segment <= last || segment > c.blocks/cbt.SegmentBlocks:
			return 0, cmp.Or(err, zip.ErrFormat)
		}
		last = segment
		_, err = io.ReadFull(f, into[:])
		return segment, err
	}
	return c, err
}

// readDense reads a member of format 1.
func readDense(f fs.File) (checksums, error) {
	info, err := f.Stat()
	if err != nil {
		return checksums{}, err
	}
	segment := int64(-1)
	return checksums{info.Size() / cbt.SumBytes, func(into *cbt.Sums) (int64, error) {
		sums, err := io.ReadAll(io.LimitReader(f, int64(len(into))))
		if clear(into[copy(into[:], sums):]); len(sums) == 0 {
			return noSegment, err
		}
		segment++
		return segment, err
	}}, nil
}

// saving wraps c so that the checksums are written in format 2 as they are read.
func saving(c checksums, to io.Writer) checksums {
	pending := binary.LittleEndian.AppendUint64(nil, uint64(c.blocks))
	return checksums{c.blocks, func(into *cbt.Sums) (int64, error) {
		segment, err := c.next(into)
		if err != nil {
			return 0, err
		}
		if segment != noSegment {
			pending = append(binary.LittleEndian.AppendUint64(pending, uint64(segment)), into[:]...)
		}
		if _, err := to.Write(pending); err != nil {
			return 0, fmt.Errorf("write the checksums: %w", err)
		}
		pending = pending[:0]
		return segment, nil
	}}
}

// newSums is a checksum file that does not have its final name yet.
type newSums struct {
	file *renameio.PendingFile
	*zip.Writer
}

func createSums(path string) (*newSums, error) {
	// The new file replaces any file at path, which must therefore be a checksum file itself.
	if backupstore.IsImageName(filepath.Base(path)) {
		return nil, errors.New("that name is reserved for a backup image")
	}
	if old, err := openEarlier(path, "", encryption.Keys{}); err == nil {
		old.Close()
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove the existing file, or choose another name: %w", err)
	}
	file, err := renameio.NewPendingFile(path, renameio.WithTempDir(filepath.Dir(path)), renameio.WithPermissions(0o600))
	if err != nil {
		return nil, err
	}
	s := &newSums{file, zip.NewWriter(file)}
	return s, s.SetComment(sumsComment)
}

// keep finishes the file and renames it into place.
func (s *newSums) keep() error {
	if err := s.Close(); err != nil {
		return err
	}
	return s.file.CloseAtomicallyReplace()
}
