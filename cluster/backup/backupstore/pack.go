package backupstore

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// A pack is a file of concatenated blobs. A blob is a cluster or a table as a zstd frame. In an encrypted backup, it is
// a random nonce followed by that frame, sealed with XChaCha20-Poly1305.
const (
	packsSuffix = ".packs"

	slotBits, offsetBits, lengthBits = 22, 24, 18
	// packBytes is the size at which a pack is complete. Its last blob may extend beyond that.
	packBytes    = 1 << offsetBits
	maxBlobBytes = 1 << lengthBits

	// maxOpenPacks limits the files that a reader keeps open.
	maxOpenPacks = 512
	// maxGap is how much unwanted data a read may span to fetch two blobs at once, and maxSpan its total size.
	maxGap, maxSpan = 128 << 10, 4 << 20
)

// blobRef locates a blob. It is the entry of a table in a packed backup, where 0 is a cluster of zeros. A pack keeps its
// slot in the index for as long as successive backups need it, so they can share tables.
type blobRef uint64

func newBlobRef(slot, offset, length int) blobRef {
	return blobRef(slot)<<(offsetBits+lengthBits) | blobRef(offset)<<lengthBits | blobRef(length)
}

func (r blobRef) slot() int     { return int(r >> (offsetBits + lengthBits)) }
func (r blobRef) offset() int64 { return int64(r >> lengthBits & (packBytes - 1)) }
func (r blobRef) length() int64 { return int64(r & (maxBlobBytes - 1)) }

// packID identifies a pack of a series.
type packID struct {
	number uint32 // of the backup that wrote it
	run    uint64 // random, so that the attempts at one backup use different names
	slot   uint32
}

type pack struct {
	packID
	bytes uint32
}

func (p packID) name() string { return fmt.Sprintf("%d-%016x-%d", p.number, p.run, p.slot) }

func (p packID) path(series string) string { return series + packsSuffix + "/" + p.name() }

// parsePack parses the name of a pack.
func parsePack(name string) (p packID, ok bool) {
	parts := strings.Split(name, "-")
	if len(parts) != 3 {
		return p, false
	}
	number, _ := strconv.ParseUint(parts[0], 10, 32) // the comparison below detects errors
	slot, _ := strconv.ParseUint(parts[2], 10, 32)
	p.run, _ = strconv.ParseUint(parts[1], 16, 64)
	p.number, p.slot = uint32(number), uint32(slot)
	return p, p.name() == name
}

// listFiles returns the sizes of the files in a subdirectory, by name. The subdirectory need not exist.
func listFiles(dir fsproxy.Dir, name string) (map[string]int64, error) {
	entries, err := Retry(func() ([]fs.DirEntry, error) { return fs.ReadDir(dir.FS(), name) })
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTDIR) {
		return nil, cause(err)
	}
	sizes := make(map[string]int64, len(entries))
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() {
			sizes[e.Name()] = info.Size()
		}
	}
	return sizes, nil
}

// encodeBlob appends the blob of a cluster or a table to buf[:0].
func (x *index) encodeBlob(buf, plain []byte) []byte {
	if x.seal == nil {
		return compressor().EncodeAll(plain, buf[:0])
	}
	n := x.seal.NonceSize()
	buf = slices.Grow(buf[:0], n)[:n]
	rand.Read(buf)
	buf = slices.Grow(compressor().EncodeAll(plain, buf), x.seal.Overhead())
	return x.seal.Seal(buf[:n], buf[:n], buf[n:], nil)
}

// decodeBlob fills to from a blob, which it may overwrite. It reports whether the blob is well-formed.
func (x *index) decodeBlob(to, blob []byte) bool {
	if x.seal != nil {
		n := x.seal.NonceSize()
		if len(blob) < n {
			return false
		}
		var err error
		if blob, err = x.seal.Open(blob[n:n], blob[:n], blob[n:], nil); err != nil {
			return false
		}
	}
	plain, err := decompressor().DecodeAll(blob, to[:0:len(to)])
	return err == nil && len(plain) == len(to) && (&plain[0] == &to[0] || copy(to, plain) > 0)
}

// blobRead is a request for one blob.
type blobRead struct {
	ref    blobRef
	to     []byte
	intact func(plain []byte) bool
}

func clusterRead(ref blobRef, sum [sumBytes]byte, to []byte) blobRead {
	return blobRead{ref, to, func(plain []byte) bool { return sumOf(plain) == sum }}
}

// packReader reads the packs of an index. It is safe for concurrent use.
type packReader struct {
	*index
	dir fsproxy.Dir
	// uncached makes reads come from the medium instead of the page cache. noWait is as in Retrier.
	uncached, noWait bool

	mu      sync.Mutex
	open    map[pack]*openPack
	damaged map[pack]error // those in which a read has failed
}

type openPack struct {
	once  sync.Once
	retry Retrier
	err   error
	users int // guarded by packReader.mu
}

func newPackReader(dir fsproxy.Dir, x *index) *packReader {
	return &packReader{index: x, dir: dir, open: map[pack]*openPack{}, damaged: map[pack]error{}}
}

// acquire opens a pack. release must follow.
func (r *packReader) acquire(p pack) *openPack {
	r.mu.Lock()
	o := r.open[p]
	if o == nil {
		for other, idle := range r.open {
			if len(r.open) < maxOpenPacks {
				break
			}
			if idle.users == 0 {
				idle.retry.File.Close()
				delete(r.open, other)
			}
		}
		o = &openPack{retry: Retrier{noWait: r.noWait}}
		r.open[p] = o
	}
	o.users++
	r.mu.Unlock()
	o.once.Do(func() {
		o.retry.File, o.err = retryWith(&Retrier{noWait: r.noWait}, func() (fsproxy.File, error) {
			return r.dir.OpenFile(p.path(r.Series), os.O_RDONLY|unix.O_NONBLOCK, 0)
		})
		if errors.Is(o.err, fs.ErrNotExist) {
			o.err = fmt.Errorf("%w: the file is missing", ErrDamaged)
		} else if o.err == nil && r.uncached {
			o.retry.dropCache()
		}
	})
	return o
}

func (r *packReader) release(p pack, o *openPack, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if o.users--; o.err != nil && r.open[p] == o { // the next read tries again
		delete(r.open, p)
	}
	if IsDamage(err) {
		r.damaged[p] = err
	}
}

// close closes the packs. No read may be in progress.
func (r *packReader) close() {
	for p, o := range r.open {
		o.retry.File.Close()
		delete(r.open, p)
	}
}

// read reads and verifies blobs, and reorders the slice. Neighbours in a pack are fetched together.
func (r *packReader) read(all []blobRead) error {
	slices.SortFunc(all, func(a, b blobRead) int { return cmp.Compare(a.ref, b.ref) })
	for len(all) > 0 {
		first, n := all[0].ref, 1
		end := first.offset() + first.length()
		for ; n < len(all); n++ {
			next := all[n].ref
			if next.slot() != first.slot() || next.offset() < end || next.offset()-end > maxGap || next.offset()+next.length()-first.offset() > maxSpan {
				break
			}
			end = next.offset() + next.length()
		}
		if err := r.readSpan(all[:n], first.offset(), end); err != nil {
			return err
		}
		all = all[n:]
	}
	return nil
}

var spanBuffers = sync.Pool{New: func() any { return new([]byte) }}

func (r *packReader) readSpan(blobs []blobRead, from, end int64) (err error) {
	p := r.packOf(blobs[0].ref)
	if p.number == 0 {
		return errInconsistent
	}
	o := r.acquire(p)
	defer func() {
		if err != nil {
			err = fmt.Errorf("%s: %w", p.path(r.Series), err)
		}
		r.release(p, o, err)
	}()
	if o.err != nil {
		return cause(o.err)
	}
	buf := spanBuffers.Get().(*[]byte)
	defer spanBuffers.Put(buf)
	*buf = slices.Grow((*buf)[:0], int(end-from))
	span := (*buf)[:end-from]
	return o.retry.Do(func() error {
		if n, err := o.retry.File.ReadAt(span, from); n < len(span) && errors.Is(err, io.EOF) {
			return fmt.Errorf("%w: it is truncated before byte %d", ErrDamaged, end)
		} else if n < len(span) {
			return fmt.Errorf("read at byte %d: %w", from, cause(err))
		}
		for _, b := range blobs {
			if !r.decodeBlob(b.to, span[b.ref.offset()-from:][:b.ref.length()]) || !b.intact(b.to) {
				return fmt.Errorf("%w: checksum mismatch in the data at byte %d", ErrDamaged, b.ref.offset())
			}
		}
		return nil
	})
}
