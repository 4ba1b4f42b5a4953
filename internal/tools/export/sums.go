package export

import (
	"archive/zip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"

	"github.com/google/renameio/v2"

	"github.com/pollux-ha/pollux/cluster/host/backups"
	"github.com/pollux-ha/pollux/internal/base/encryption"
)

// A file of sums is a zip archive with this comment. It has a member for each disk, by its name, with what backups.Compare has written.
const sumsComment = "pollux sums 1"

// earlier is a moment that another one is compared with.
type earlier interface {
	// sums are those of a disk; nil: the guest had no such disk.
	sums(disk string) (io.Reader, error)
	io.Closer
}

// openEarlier opens an image of a guest's backup, or a file of sums.
func openEarlier(path, guest string, keys encryption.Keys) (earlier, error) {
	if backups.IsImageName(filepath.Base(path)) {
		w, err := backups.OpenWholeOf(path, guest, keys)
		return backup{w}, err
	}
	z, err := zip.OpenReader(path)
	if err == nil && z.Comment != sumsComment {
		z.Close()
		err = zip.ErrFormat
	}
	if errors.Is(err, zip.ErrFormat) {
		err = errors.New("neither a complete --sums file nor a backup image")
	}
	return sumsFile{z}, err
}

type backup struct{ *backups.Whole }

func (b backup) sums(disk string) (io.Reader, error) {
	if c := b.Disks[disk]; c != nil {
		return c.Sums(), nil
	}
	return nil, nil
}

type sumsFile struct{ *zip.ReadCloser }

func (z sumsFile) sums(disk string) (io.Reader, error) {
	f, err := z.Open(disk)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return f, err
}

// newSums is a file of sums that has not got its name yet.
type newSums struct {
	file *renameio.PendingFile
	*zip.Writer
}

func createSums(path string) (*newSums, error) {
	// It replaces the file of that name, which must not be a backup, or anything else.
	if backups.IsImageName(filepath.Base(path)) {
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

// keep gives the file its name.
func (s *newSums) keep() error {
	if err := s.Close(); err != nil {
		return err
	}
	return s.file.CloseAtomicallyReplace()
}
