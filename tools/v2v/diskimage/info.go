package diskimage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// Info describes an image.
type Info struct {
	Path        string `json:"path"`
	Format      Format `json:"format"`
	SizeBytes   uint64 `json:"size_bytes"`   // virtual size, as the guest sees it
	ActualBytes uint64 `json:"actual_bytes"` // space that its files occupy on this host
	// PhysicalBlock is the physical sector size of a VHDX.
	PhysicalBlock uint32 `json:"physical_block,omitempty"`
	// Notes are sentences about what the guest will lack or find changed.
	Notes []string `json:"notes,omitempty"`
	// Lost is set by Options.Salvage.
	Lost []hostinfo.LostRange `json:"lost,omitempty"`
}

// Identify describes an image. If format is empty it is detected from the content, which is safe only for images that
// no guest has written to as a raw disk. The error wraps ErrForeign if the image depends on other files. A compressed
// image may be read to its end.
func Identify(ctx context.Context, path string, format Format) (Info, error) {
	return Inspect(ctx, path, Options{Format: format})
}

// Inspect is like Identify, but can also describe the disk of an archive that o.Member names.
func Inspect(ctx context.Context, path string, o Options) (Info, error) {
	open := openSource
	if o.Member != "" {
		open = openDisk
	}
	s, err := open(path, o)
	if err != nil {
		return Info{}, fmt.Errorf("inspect %s: %w", path, err)
	}
	defer s.Close()
	i := Info{Path: path, Format: s.format, SizeBytes: uint64(s.size), ActualBytes: allocated(append(s.others, s.file)...), PhysicalBlock: s.physicalBlock, Notes: s.oddities()}
	for _, e := range s.extents {
		if st, err := os.Stat(filepath.Join(filepath.Dir(path), filepath.Base(e))); err == nil {
			i.ActualBytes += blocksOf(st)
		}
	}
	if s.format == Backup {
		i.Notes = append(i.Notes, fmt.Sprintf("It is the index of a backup from %s, whose data is in the .packs directory beside it.", s.backup.Time().Format(time.DateTime)))
	} else if s.backup != nil && s.file != nil {
		files := s.backup.Files()
		i.ActualBytes = allocated(files...)
		i.Notes = append(i.Notes, fmt.Sprintf("It is a backup from %s, in a chain of %d images.", s.backup.Time().Format(time.DateTime), len(files)))
	}
	switch {
	case s.packed != nil:
		c, err := s.inspectPacked(ctx)
		if err != nil {
			return i, fmt.Errorf("inspect %s: %w", path, err)
		}
		i.Format, i.SizeBytes = c.format, uint64(c.size)
		i.Notes = append(i.Notes, s.packed.note())
	case s.format == OVA:
		i.Notes = append(i.Notes, s.contents()...)
	case s.direct:
		i.Notes = append(i.Notes, oddities(s, s.size)...)
	}
	return i, nil
}

// inspectPacked identifies the content of a compressed or split image. Most formats give the disk size in their header;
// a raw disk is read to its end.
func (s *source) inspectPacked(ctx context.Context) (content, error) {
	if s.packed == &joining {
		return recognize(s, s.n)
	}
	r, err := s.packed.unpack(ctx, io.NewSectionReader(s.from, s.at, s.n), func(int) {})
	if err != nil {
		return content{}, err
	}
	if c, ok := r.(io.Closer); ok {
		defer c.Close()
	}
	var e ends
	if _, err = io.CopyN(&e, r, SectorBytes); err == nil {
		begun := ends{head: e.head, size: MaxBytes}
		switch c, err := recognize(&begun, MaxBytes); {
		case errors.Is(err, errBetween) && c.size > 0 && c.size <= MaxBytes:
			return c, nil
		case errors.Is(err, ErrNoDisk):
			return c, err
		}
		_, err = io.Copy(&e, r)
	}
	if err != nil && err != io.EOF {
		return content{}, damaged("decompress with %s: %v", s.packed.name, err)
	}
	c, err := recognize(&e, e.size)
	if errors.Is(err, errBetween) {
		return c, fmt.Errorf("%w with %s and contains a %s image. It is decompressed on import", ErrPacked, s.packed.name, c.format)
	}
	return c, err
}

// ends keeps the first and the last sector of what is written to it.
type ends struct {
	head, tail []byte
	size       int64
}

// ErrPacked means that the disk size is unknown until the image is decompressed.
var ErrPacked = errors.New("it is compressed")

var errBetween = errors.New("only the start and end of the file are available")

func (e *ends) Write(p []byte) (int, error) {
	if n := SectorBytes - len(e.head); n > 0 {
		e.head = append(e.head, p[:min(n, len(p))]...)
	}
	e.tail = append(e.tail, p[max(0, len(p)-SectorBytes):]...)
	e.tail = bytes.Clone(e.tail[max(0, len(e.tail)-SectorBytes):])
	e.size += int64(len(p))
	return len(p), nil
}

func (e *ends) ReadAt(p []byte, off int64) (n int, err error) {
	if rest := e.size - off; int64(len(p)) > rest {
		p, err = p[:max(0, rest)], io.EOF
	}
	switch tail := e.size - int64(len(e.tail)); {
	case off >= tail:
		return copy(p, e.tail[off-tail:]), err
	case off+int64(len(p)) <= int64(len(e.head)):
		return copy(p, e.head[off:]), err
	}
	return 0, errBetween
}

func allocated(files ...*os.File) (n uint64) {
	for _, f := range files {
		if st, err := f.Stat(); err == nil {
			n += blocksOf(st)
		}
	}
	return n
}

// blocksOf returns the bytes allocated to a file. It does not give the size of a device.
func blocksOf(st os.FileInfo) uint64 {
	if s, ok := st.Sys().(*syscall.Stat_t); ok {
		return uint64(s.Blocks) * 512 // stat(2): 512-byte units, whatever the file system's block size
	}
	return 0
}
