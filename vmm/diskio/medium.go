package diskio

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/pollux-ha/pollux/storage/cdimage"
)

// mediumHead is the number of leading bytes that identify a medium. They include the ISO 9660 volume descriptors, with
// the image's creation time.
const mediumHead = 64 << 10

// MediumID identifies a medium independently of its file name. The zero value stands for an empty drive.
type MediumID [16]byte

// Medium is a read-only image in a drive.
type Medium struct {
	file io.ReaderAt
	size int64 // bytes, in whole blocks
	id   MediumID
}

// NewMedium checks an image of size bytes and computes its ID. The caller still owns the file, and closes it when the
// medium is no longer in any drive.
func NewMedium(file io.ReaderAt, size int64) (*Medium, error) {
	if err := cdimage.Check(file, size); err != nil {
		return nil, err
	}
	m := &Medium{file: file, size: size - size%cdimage.Block}
	head := make([]byte, min(size, mediumHead))
	if n, err := file.ReadAt(head, 0); n < len(head) {
		return nil, fmt.Errorf("read its first %d bytes: %w", len(head), err)
	}
	h := sha256.New()
	h.Write(binary.LittleEndian.AppendUint64(nil, uint64(size)))
	h.Write(head)
	copy(m.id[:], h.Sum(nil))
	return m, nil
}

// ID returns the medium's ID, which is the same for two files with the same image.
func (m *Medium) ID() MediumID {
	if m == nil {
		return MediumID{}
	}
	return m.id
}

// errNoMedium is the result of a request to an empty drive, which the guest should not have made.
var errNoMedium = errors.New("there is no medium in the drive")

// These methods implement File. A nil Medium is an empty drive.

func (m *Medium) ReadAt(p []byte, off int64) (int, error) {
	if m == nil {
		return 0, errNoMedium
	}
	return m.file.ReadAt(p, off)
}

func (m *Medium) WriteAt([]byte, int64) (int, error) {
	return 0, errors.New("a medium can't be written")
}

func (m *Medium) Sync() error { return nil }

func (m *Medium) Size() int64 {
	if m == nil {
		return 0
	}
	return m.size
}

// ForDrive returns the Config of a drive with medium m, or of an empty drive if m is nil. failed is called for each
// failed access; the guest gets the error too.
func ForDrive(m *Medium, failed func(Error)) Config {
	return Config{
		File: m, ReadOnly: true, LogicalBlock: cdimage.Block, PhysicalBlock: cdimage.Block,
		Failed: func(e Error) bool {
			if !errors.Is(e.Err, fs.ErrClosed) { // ErrClosed: the previous medium, after a change
				failed(e)
			}
			return false
		},
	}
}
