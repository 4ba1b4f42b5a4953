package cbt

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/durable"
)

// Suffix is appended to a disk's path to get that of its cache.
const Suffix = ".cbt"

const (
	magic        = 0x31425850 // "PXB1"
	stampAt      = 128
	scrubStateAt = 512
	entriesAt    = 4096
	// pageBlocks is how many entries share a page of the file.
	pageBlocks = 4096 / SumBytes
)

type header struct {
	Magic    uint32
	Compared int64       // Unix time of the last full comparison
	Closed   Sum         // Stamp.Exact; zero while the file is in use
	Bases    [2][16]byte // the last two given to Save: the record has one of them
}

// cacheFile is an open and locked cache.
type cacheFile struct{ *os.File }

// Close unlocks first, because a child process shares the lock between fork and exec.
func (f *cacheFile) Close() error {
	return errors.Join(unix.Flock(int(f.Fd()), unix.LOCK_UN), f.File.Close())
}

// OpenFile opens or creates the cache file of a disk, and locks it. An empty file is a cache that is not enabled. It
// must be called as root, because a sandboxed process may not create files in its guest's directory.
func OpenFile(disk string) (*os.File, error) {
	f, err := openLocked(disk + Suffix)
	if err != nil && os.Remove(disk+Suffix) == nil { // a backup that hangs on its target may still hold the lock
		if err = durable.SyncDir(filepath.Dir(disk)); err == nil {
			f, err = openLocked(disk + Suffix)
		}
	}
	return f, err
}

func openLocked(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0o600)
	if err != nil {
		return nil, err
	}
	var st unix.Stat_t
	err = errors.Join(unix.Fstat(int(f.Fd()), &st), unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB))
	if err == nil && (st.Mode&unix.S_IFMT != unix.S_IFREG || st.Nlink > 1) {
		err = errors.New("not a regular file")
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), f.Close())
	}
	return f, nil
}

// readRecord reads a struct, and reports whether its CRC is valid.
func (f *cacheFile) readRecord(record any, offset int64) bool {
	n := binary.Size(record)
	b := make([]byte, n+4)
	if _, err := f.ReadAt(b, offset); err != nil || binary.LittleEndian.Uint32(b[n:]) != crc32.ChecksumIEEE(b[:n]) {
		return false
	}
	_, err := binary.Decode(b, binary.LittleEndian, record)
	return err == nil
}

func (f *cacheFile) writeRecord(record any, offset int64) error {
	b, err := binary.Append(nil, binary.LittleEndian, record)
	if err == nil {
		_, err = f.WriteAt(binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(b)), offset)
	}
	return err
}

func (f *cacheFile) readHeader() (h header, valid bool) {
	valid = f.readRecord(&h, 0)
	return h, valid && h.Magic == magic
}

// closedWith returns the stamp of a closed file. Version 0.5.0 stores only the part in the header.
func (f *cacheFile) closedWith(h header) (s Stamp) {
	if !f.readRecord(&s, stampAt) || s.Exact != h.Closed {
		return Stamp{Exact: h.Closed}
	}
	return s
}

// commit makes the entries durable, and then the header that declares them valid.
func (f *cacheFile) commit(h header) error {
	if err := f.Sync(); err != nil {
		return err
	}
	if err := f.writeRecord(h, 0); err != nil {
		return err
	}
	return f.Sync()
}

// settle makes the content left by a crash definite. Otherwise entries beyond the file's end would reappear when it
// grows, and unsynced ones could look like a hole. Writes to the disk would invalidate neither.
func (f *cacheFile) settle() error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(info.Size()), f.Sync())
}

// segments returns the segments that may have entries.
func (f *cacheFile) segments() (map[int64]bool, error) {
	if err := f.settle(); err != nil {
		return nil, err
	}
	all := map[int64]bool{}
	for segment := int64(0); ; segment++ {
		at, err := f.Seek(entriesAt+segment*int64(len(Sums{})), unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return all, nil
		} else if err != nil {
			return nil, err
		}
		segment = max(segment, (at-entriesAt)/int64(len(Sums{})))
		all[segment] = true
	}
}

func (f *cacheFile) readEntries(entries []byte, first int64) error {
	n, err := f.ReadAt(entries, entriesAt+first*SumBytes)
	if clear(entries[n:]); errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func (f *cacheFile) writeEntries(entries []byte, first int64) error {
	_, err := f.WriteAt(entries, entriesAt+first*SumBytes)
	return err
}

// erase makes the entries of these blocks unknown. It leaves holes alone, so it needs no disk space.
func (f *cacheFile) erase(blocks *Bitmap) error {
	page, first, changed := make([]byte, pageBlocks*SumBytes), int64(-pageBlocks), false
	flush := func() error {
		if !changed {
			return nil
		}
		return f.writeEntries(page, first)
	}
	for block := range blocks.All() {
		if block >= first+pageBlocks {
			err := flush()
			first, changed = block-block%pageBlocks, false
			if err = errors.Join(err, f.readEntries(page, first)); err != nil {
				return err
			}
		}
		if entry := (*Sum)(page[(block-first)*SumBytes:]); *entry != unknown {
			*entry, changed = unknown, true
		}
	}
	return flush()
}
