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

// mediumHead is how much of a medium tells it from others, in bytes: the descriptors of ISO 9660 are there, with the time at which
// the image was made.
const mediumHead = 64 << 10

// MediumID tells media apart, whatever their files are called. The zero value stands for an empty drive.
type MediumID [16]byte

// Medium is an image that is in a drive. Nobody writes to it.
type Medium struct {
	file io.ReaderAt
	size int64 // bytes, in whole blocks
	id   MediumID
}

// NewMedium looks at an image of size bytes. The file stays its caller's, who closes it when the medium is in no drive any more.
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

// ID is the same for two files with the same image.
func (m *Medium) ID() MediumID {
	if m == nil {
		return MediumID{}
	}
	return m.id
}

// errNoMedium is what comes of a request to an empty drive. The guest should not have made it.
var errNoMedium = errors.New("there is no medium in the drive")

// The methods of File, also for an empty drive.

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

// ForDrive describes a drive with a medium; nil: it is empty. failed is told of accesses that failed; the guest is told, too.
func ForDrive(m *Medium, failed func(Error)) Config {
	return Config{
		File: m, ReadOnly: true, LogicalBlock: cdimage.Block, PhysicalBlock: cdimage.Block,
		Failed: func(e Error) bool {
			if !errors.Is(e.Err, fs.ErrClosed) { // the medium before, after a change
				failed(e)
			}
			return false
		},
	}
}
