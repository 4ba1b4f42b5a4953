// Package undolog keeps the previous content of a set of disk files while they are overwritten.
//
// A region is copied into the log before its first change. On XFS and Btrfs that is a reflink. Time and space therefore
// depend on what is overwritten, and not on the disks' size. The log is one sparse file:
//
//	0      header     CRC-32, magic, ID, time, and each disk's size and name; little endian
//	4096   bitmap     of the saved regions. A bit is written only after its region is durable
//	then   checksums  a cbt.Region in 4096 bytes for each region; not in a log of version 0.5.0
//	then   content    of all disks in order, each from a multiple of reflink.Align on
//
// A reflink can't cross file systems, so a disk on named storage has a part: a log with the same ID and only that disk,
// beside its volume.
package undolog

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"iter"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/reflink"
)

const (
	// FileName is the log's name in a guest's directory.
	FileName = "previous"
	// RegionBytes is the unit in which content is saved.
	RegionBytes = cbt.RegionBytes

	magic     = 0x32555850 // "PXU2"
	oldMagic  = 0x31555850 // "PXU1", of version 0.5.0
	sumsBytes = 4096       // of a region
	bitmapAt  = 4096
	maxDisks  = 64
	maxBytes  = 1 << 50 // of a disk
)

// Header describes what a log restores.
type Header struct {
	ID    uint64 // 0 if the log is empty
	Time  time.Time
	Sizes []int64 // 0 for a disk with nothing to keep

	names   []uint64 // the hashes of the disks' file names; nil in a log of version 0.5.0
	inParts uint64   // a bit for each disk that is in a part
}

// Disk describes a disk to Begin.
type Disk struct {
	Path string
	Size int64 // 0 if there is nothing to keep
}

type storedHeader struct {
	Magic, Count uint32
	ID           uint64
	Unix         int64
	Sizes        [maxDisks]int64
	Names        [maxDisks]uint64
	Apart        uint64
}

// ReadHeader returns the zero Header for a log that is empty or damaged.
func ReadHeader(f io.ReaderAt) (Header, error) {
	var s storedHeader
	b := make([]byte, bitmapAt)
	if _, err := f.ReadAt(b, 0); err != nil && !errors.Is(err, io.EOF) {
		return Header{}, err
	}
	_, err := binary.Decode(b[4:], binary.LittleEndian, &s)
	valid := err == nil && (s.Magic == magic || s.Magic == oldMagic) && s.Count <= maxDisks && binary.LittleEndian.Uint32(b) == crc32.ChecksumIEEE(b[4:])
	for _, size := range s.Sizes {
		valid = valid && size >= 0 && size <= maxBytes
	}
	if !valid {
		return Header{}, err
	}
	return s.header(), nil
}

func (s *storedHeader) header() Header {
	h := Header{ID: s.ID, Time: time.Unix(s.Unix, 0), Sizes: s.Sizes[:s.Count]}
	if s.Magic == magic {
		h.names, h.inParts = s.Names[:s.Count], s.Apart
	}
	return h
}

// Fits reports whether what the log has for a disk can be restored to d: the file has the same name, has not shrunk,
// and has its part.
func (l *Log) Fits(disk int, d Disk) bool {
	size := l.Size(disk)
	if size == 0 {
		return true
	}
	holder, i := l.holder(disk)
	return d.Size >= size && (l.names == nil || l.names[disk] == cbt.NameHash(d.Path)) && holder != nil && holder.ID == l.ID && holder.Size(i) == size
}

// Log is an open undo log. It is not safe for concurrent use.
type Log struct {
	Header
	f      *os.File
	first  []int64 // each disk's first bit
	dataAt []int64 // where each disk's content begins
	sumsAt int64   // 0 if the log has no checksums
	saved  []byte
	dirty  map[int64]bool  // bytes of saved that Sync has yet to write
	parts  map[uint64]*Log // by cbt.NameHash

	freeing sync.WaitGroup
	hurry   context.CancelFunc // ends the pauses of freeing
}

// Open reads a log, and takes ownership of the file unless it fails.
func Open(f *os.File) (*Log, error) {
	l := &Log{f: f, parts: map[uint64]*Log{}, hurry: func() {}}
	h, err := ReadHeader(f)
	if err != nil || h.ID == 0 {
		return l, err
	}
	size := l.layOut(h)
	if info, err := f.Stat(); err != nil || info.Size() != size {
		l.Header = Header{}
		return l, err
	}
	_, err = f.ReadAt(l.saved, bitmapAt)
	return l, errors.Join(err, f.Sync()) // a killed process may have left bits in the page cache
}

func regionsIn(bytes int64) int64 { return (bytes + RegionBytes - 1) / RegionBytes }

func (l *Log) layOut(h Header) (size int64) {
	var regions int64
	l.Header, l.first, l.dirty = h, nil, map[int64]bool{}
	for disk := range h.Sizes {
		l.first, regions = append(l.first, regions), regions+regionsIn(h.ownSize(disk))
	}
	l.saved = make([]byte, (regions+7)/8)
	l.dataAt, l.sumsAt, size = nil, 0, bitmapAt+int64(len(l.saved))
	if h.names != nil {
		l.sumsAt = (size + sumsBytes - 1) &^ (sumsBytes - 1)
		size = l.sumsAt + regions*sumsBytes
	}
	for disk := range h.Sizes {
		at := (size + reflink.Align - 1) &^ (reflink.Align - 1)
		l.dataAt, size = append(l.dataAt, at), at+h.ownSize(disk)
	}
	return size
}

// Active reports whether the log keeps a previous content. l may be nil.
func (l *Log) Active() bool { return l != nil && l.ID != 0 }

// Begin durably starts a new log, for disks whose content is durable and dates from a time. After an error, call Discard.
func (l *Log) Begin(disks []Disk, at time.Time) error { return l.begin(rand.Uint64()|1, disks, at) }

func (l *Log) begin(id uint64, disks []Disk, at time.Time) error {
	l.finishFreeing()
	s := storedHeader{Magic: magic, Count: uint32(len(disks)), ID: id, Unix: at.Unix()}
	for i, d := range disks {
		s.Sizes[i], s.Names[i] = d.Size, cbt.NameHash(d.Path)
		if part := l.parts[s.Names[i]]; part != nil && d.Size > 0 {
			s.Apart |= 1 << i
			if err := part.begin(id, disks[i:i+1], at); err != nil {
				return errors.Join(err, l.Discard())
			}
		}
	}
	b := make([]byte, bitmapAt)
	_, err := binary.Encode(b[4:], binary.LittleEndian, &s)
	binary.LittleEndian.PutUint32(b, crc32.ChecksumIEEE(b[4:]))
	if err := errors.Join(err, l.f.Truncate(0), l.f.Sync(), l.f.Truncate(l.layOut(s.header()))); err != nil {
		return err
	}
	return l.writeHeader(b)
}

func (l *Log) writeHeader(b []byte) error {
	_, err := l.f.WriteAt(b, 0)
	return errors.Join(err, l.f.Sync())
}

// Size returns a disk's previous size, which is 0 if it was added later.
func (l *Log) Size(disk int) int64 {
	if disk >= len(l.Sizes) {
		return 0
	}
	return l.Sizes[disk]
}

// Has reports whether the region around an offset below Size is saved.
func (l *Log) Has(disk int, offset int64) bool {
	l, disk = l.holder(disk)
	bit := l.first[disk] + offset/RegionBytes
	return l.saved[bit/8]&(1<<(bit%8)) != 0
}

// Save saves the region around an offset, which the log does not have yet, with its checksums. It may be overwritten
// after Sync.
func (l *Log) Save(disk int, from *os.File, sums *cbt.Tracker, offset int64) error {
	l, disk = l.holder(disk)
	offset -= offset % RegionBytes
	bit, n := l.first[disk]+offset/RegionBytes, min(RegionBytes, l.Size(disk)-offset)
	err := reflink.CopyRange(l.f, l.dataAt[disk]+offset, from, offset, n)
	if err == nil && l.sumsAt != 0 {
		err = binary.Write(io.NewOffsetWriter(l.f, l.sumsAt+bit*sumsBytes), binary.LittleEndian, sums.Export(offset, n))
	}
	if err != nil {
		return err
	}
	l.saved[bit/8] |= 1 << (bit % 8)
	l.dirty[bit/8] = true
	return nil
}

// Sync makes the saved regions durable.
func (l *Log) Sync() error { return l.withParts((*Log).sync) }

func (l *Log) sync() error {
	if len(l.dirty) == 0 {
		return nil
	}
	if err := l.f.Sync(); err != nil {
		return err
	}
	for i := range l.dirty {
		if _, err := l.f.WriteAt(l.saved[i:i+1], bitmapAt+i); err != nil {
			return err
		}
	}
	clear(l.dirty)
	return l.f.Sync()
}

// Regions yields the offset and length of each saved region of a disk.
func (l *Log) Regions(disk int) iter.Seq2[int64, int64] {
	return func(yield func(offset, n int64) bool) {
		for at, size := int64(0), l.Size(disk); at < size; at += RegionBytes {
			if l.Has(disk, at) && !yield(at, min(RegionBytes, size-at)) {
				return
			}
		}
	}
}

// Restore writes one of Regions back to its disk, and returns the checksums that it had.
func (l *Log) Restore(disk int, to *os.File, offset, n int64) (*cbt.Region, error) {
	l, disk = l.holder(disk)
	sums := new(cbt.Region)
	err := reflink.CopyRange(to, offset, l.f, l.dataAt[disk]+offset, n)
	if err == nil && l.sumsAt != 0 {
		err = binary.Read(io.NewSectionReader(l.f, l.sumsAt+(l.first[disk]+offset/RegionBytes)*sumsBytes, sumsBytes), binary.LittleEndian, sums)
	}
	return sums, err
}

// Space returns the free and total bytes of the file system that keeps a disk's regions.
func (l *Log) Space(disk int) (free, total uint64, err error) {
	l, _ = l.holder(disk)
	var fs unix.Statfs_t
	err = unix.Fstatfs(int(l.f.Fd()), &fs)
	return fs.Bavail * uint64(fs.Bsize), fs.Blocks * uint64(fs.Bsize), err
}

// Discard durably invalidates the log, and frees its space in the background.
func (l *Log) Discard() error { return l.withParts((*Log).discard) }

func (l *Log) discard() error {
	l.finishFreeing()
	l.Header, l.saved = Header{}, nil
	if info, err := l.f.Stat(); err == nil && info.Size() == 0 {
		return nil
	}
	if l.writeHeader(make([]byte, bitmapAt)) != nil { // it may need space
		return errors.Join(l.f.Truncate(0), l.f.Sync())
	}
	ctx, cancel := context.WithCancel(context.Background())
	l.hurry = cancel
	l.freeing.Go(func() { l.free(throttle.Pacer(ctx, 2)) })
	return nil
}

// free works in pieces, because freeing a fragmented file at once delays the fsyncs of guests.
func (l *Log) free(pace func()) {
	const piece = 4 * RegionBytes
	fd := int(l.f.Fd())
	for at, err := unix.Seek(fd, 0, unix.SEEK_DATA); err == nil; at, err = unix.Seek(fd, at+piece, unix.SEEK_DATA) {
		if unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, at, piece) != nil {
			break
		}
		pace()
	}
	_ = l.f.Truncate(0) // the next Begin or Discard tries again
}

func (l *Log) finishFreeing() {
	l.hurry()
	l.freeing.Wait()
}

// Close closes the file. l may be nil.
func (l *Log) Close() error {
	if l == nil {
		return nil
	}
	return l.withParts(func(l *Log) error {
		l.finishFreeing()
		return l.f.Close()
	})
}
