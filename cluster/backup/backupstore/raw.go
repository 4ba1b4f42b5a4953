package backupstore

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// ErrRawObject refuses a raw backup.
var ErrRawObject = errors.New("object storage has no sparse files, so a raw backup would take the disks' full size, without checksums: use `pollux guest backup --to`, and `pollux disk import` when you need a raw file")

// BeginRaw is Begin for sparse raw files, NAME.raw, none of which may exist yet.
func BeginRaw(dir fsproxy.Dir, names []string) (*Set, error) {
	names = slices.Clone(names)
	for i, name := range names {
		if name == "" {
			continue
		}
		names[i] += ".raw"
		if _, err := dir.Lstat(names[i]); !errors.Is(err, fs.ErrNotExist) {
			dir.Close()
			return nil, fmt.Errorf("%s: %w", names[i], cmp.Or(cause(err), error(unix.EEXIST)))
		}
	}
	s, err := Begin(dir, names)
	if err == nil {
		s.raw, s.number = true, 0
	}
	return s, err
}

// rawBlock is the unit in which zeros become holes.
const rawBlock = 16 << 10

// writeRaw writes data to a raw file. Zeros beyond everything written so far are left as a hole.
func (d *disk) writeRaw(data []byte, off int64) error {
	for block := range slices.Chunk(data, rawBlock) {
		if off < d.rawEnd || !bytes.Equal(block, zeros[:len(block)]) {
			if _, err := d.file.WriteAt(block, off); err != nil {
				return err
			}
			d.rawEnd = max(d.rawEnd, off+int64(len(block)))
		}
		off += int64(len(block))
	}
	return nil
}

// PartialName returns the temporary name of a series' next image, or of a raw file, while it is written.
func PartialName(name string) string { return name + partial }
