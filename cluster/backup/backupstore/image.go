package backupstore

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/cpuyield"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// image is one file of a series: a qcow2 image, or the index of a packed backup. It is read by one goroutine at a time.
type image struct {
	head
	name string
	file fsproxy.File
	l1   []uint64 // the L1 table
	sums []digest
	// cached is the last table read, and cachedPart its index, or -1 if there is none.
	cached     *table
	cachedPart int

	content   *io.SectionReader    // the qcow2 image
	key       encryption.PublicKey // "": the file is not encrypted
	parent    string               // the file of head.backing
	fileBytes int64                // including the packs that its backup has added
	index     *index               // nil for a qcow2 image
	packs     *packReader
	retry     Retrier
	damage    error // the last bad sector or checksum mismatch
}

// openImage opens an image in a directory and verifies its root checksum. The L2 tables are verified when table reads
// them.
func openImage(dir fsproxy.Dir, name string, keys encryption.Keys) (*image, error) {
	i := &image{name: name}
	if err := i.openIn(dir, keys); err != nil {
		return nil, err
	}
	return i, nil
}

func (i *image) openIn(dir fsproxy.Dir, keys encryption.Keys) (err error) {
	metadata := &Retrier{noWait: i.retry.noWait}
	// Without O_NONBLOCK, opening a FIFO would wait for a writer.
	if i.file, err = retryWith(metadata, func() (fsproxy.File, error) { return dir.OpenFile(i.name, os.O_RDONLY|unix.O_NONBLOCK, 0) }); err != nil {
		return err
	}
	i.cachedPart, i.retry.File = -1, i.file
	if err = i.retry.Do(func() error { return i.open(keys) }); err == nil {
		i.parent, err = retryWith(metadata, func() (string, error) { return locate(dir, i.backing) })
	}
	if err != nil {
		i.file.Close()
		return fmt.Errorf("%s: %w", i.name, err)
	}
	if i.index != nil {
		i.packs = newPackReader(dir, i.index)
	}
	return nil
}

func (i *image) open(keys encryption.Keys) error {
	info, err := i.file.Stat()
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return errors.New("it is not a regular file")
	}
	i.fileBytes = info.Size()
	if err := i.decrypt(keys); err != nil {
		return err
	}
	if IsIndexName(i.name) {
		return i.readIndex()
	}
	header := make([]byte, ClusterBytes)
	if _, err := i.content.ReadAt(header, 0); errors.Is(err, io.EOF) {
		return ErrNoBackup
	} else if err != nil {
		return cause(err)
	}
	if i.head, err = decode(header); err != nil {
		return err
	}
	n := tables(i.size)
	first, sums := make([]byte, 8*n), make([]byte, sha256.Size*n)
	if err := errors.Join(i.read(first, i.l1Offset), i.read(sums, i.head.sumsOffset)); err != nil {
		return err
	}
	if rootOf(header, first, sums) != i.root {
		return fmt.Errorf("%w: checksum mismatch in its tables", ErrDamaged)
	}
	i.l1, i.sums = make([]uint64, n), make([]digest, n)
	remaining := info.Size()
	for k := range n {
		i.l1[k], i.sums[k] = be.Uint64(first[k*8:]), digest(sums[k*sha256.Size:])
		if i.l1[k] != 0 {
			remaining -= tableBytes
		}
	}
	if remaining < 0 { // otherwise a small file could cause days of reading
		return fmt.Errorf("%w: it has more tables than fit in the file", ErrDamaged)
	}
	return nil
}

// cause strips the path from an error about a file that a set or a chain has open. The path may lead through /proc, and
// messages give the file's name anyway.
func cause(err error) error {
	if p := (*fs.PathError)(nil); errors.As(err, &p) {
		return p.Err
	}
	return err
}

// read fills b from the offset at. A short read counts as damage.
func (i *image) read(b []byte, at int64) error {
	_, err := i.content.ReadAt(b, at)
	if errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: it is truncated before byte %d", ErrDamaged, at+int64(len(b)))
	}
	if err != nil {
		return fmt.Errorf("read at byte %d: %w", at, cause(err))
	}
	return nil
}

// table returns the table for a part of the disk, or nil if the image has none.
func (i *image) table(part int) (*table, error) {
	if part >= len(i.l1) || i.l1[part] == 0 {
		return nil, nil
	}
	if i.cachedPart == part {
		return i.cached, nil
	}
	if i.cached == nil {
		i.cached = new(table)
	}
	i.cachedPart = -1
	if i.index != nil {
		if err := i.packs.read([]blobRead{tableRead(i.l1[part], i.sums[part], i.cached)}); err != nil {
			return nil, err
		}
		i.cachedPart = part
		return i.cached, nil
	}
	at := int64(i.l1[part] & offsetMask)
	err := i.retry.Do(func() error {
		err := i.read(i.cached[:], at)
		if err == nil && digest(sha256.Sum256(i.cached[:])) != i.sums[part] {
			err = fmt.Errorf("%w: checksum mismatch in the table at byte %d", ErrDamaged, at)
		}
		return err
	})
	if err != nil {
		if err = fmt.Errorf("%s: %w", i.name, err); IsDamage(err) {
			i.damage = err
		}
		return nil, err
	}
	i.cachedPart = part
	return i.cached, nil
}

// verify checks all data of the image against its checksums. It calls progress for each data cluster.
func (i *image) verify(ctx context.Context, progress func(bytes int64)) error {
	b := make([]byte, ClusterBytes)
	giveWay, end := cpuyield.Begin()
	defer end()
	for part := range i.l1 {
		t, err := i.table(part)
		if err != nil {
			return err
		}
		if t == nil {
			continue
		}
		for k := range int64(clustersPerTable) {
			if t.entry(k)&^flagZero == 0 {
				continue
			}
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := i.readData([]location{{i, int64(t.entry(k) & offsetMask), [sumBytes]byte(t.sum(k))}}, b); err != nil {
				return err
			}
			progress(ClusterBytes)
			giveWay()
		}
	}
	return i.retry.Do(i.verifyUnused)
}

// Chain is a disk as of one backup: that backup's image and its backing chain, or its index. It is a Source.
type Chain struct {
	images []*image    // the newest first
	dir    fsproxy.Dir // of the packs; nil for qcow2 images

	mu   sync.Mutex    // also guards the tables and the damage of the images
	maps []*clusterMap // the most recently used first
}

// Open opens an image and its backing chain, which must be in the same directory. It returns ErrNoBackup if Pollux did
// not write the image.
func Open(path string, keys encryption.Keys) (*Chain, error) {
	dir, err := fsproxy.OpenLocal(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return openChain(dir, filepath.Base(path), keys)
}

// OpenIn is like Open for a path relative to dir.
func OpenIn(dir fsproxy.Dir, path string, keys encryption.Keys) (*Chain, error) {
	folder, err := dir.OpenRoot(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer folder.Close()
	return openChain(folder, filepath.Base(path), keys)
}

func openChain(dir fsproxy.Dir, name string, keys encryption.Keys) (_ *Chain, err error) {
	c := &Chain{}
	defer func() {
		if err != nil {
			c.Close()
		}
	}()
	for name != "" {
		if len(c.images) == MaxChain {
			return nil, fmt.Errorf("%s: %w: its chain has more than %d earlier backups", c.images[0].name, ErrDamaged, MaxChain-1)
		}
		if filepath.Base(name) != name {
			return nil, fmt.Errorf("%w: its backing file is in another directory, at %q", ErrDamaged, name)
		}
		i, err := openImage(dir, name, keys)
		if len(c.images) > 0 {
			after := c.images[len(c.images)-1]
			switch {
			case errors.Is(err, fs.ErrNotExist):
				return nil, fmt.Errorf("%s depends on %s, which is missing", after.name, name)
			case errors.Is(err, ErrNoBackup):
				return nil, fmt.Errorf("%s: %w: it is not the image that %s depends on", name, ErrDamaged, after.name)
			case err == nil && (i.root != after.backingRoot || i.index != nil):
				i.file.Close()
				return nil, fmt.Errorf("%s: %w: it is not the image that %s depends on", name, ErrDamaged, after.name)
			}
		}
		if err != nil {
			return nil, err
		}
		c.images = append(c.images, i)
		name = i.parent
	}
	if i := c.images[0]; i.index != nil { // the caller may close dir
		if c.dir, err = dir.OpenRoot("."); err != nil {
			return nil, err
		}
		i.packs.dir = c.dir
	}
	return c, nil
}

// Close closes all files.
func (c *Chain) Close() error {
	var err error
	for _, i := range c.images {
		err = errors.Join(err, i.file.Close())
	}
	if c.dir != nil {
		c.images[0].packs.close()
		err = errors.Join(err, c.dir.Close())
	}
	return err
}

// Packed reports whether the chain is a packed backup.
func (c *Chain) Packed() bool { return c.images[0].index != nil }

// Size returns the size of the disk in bytes.
func (c *Chain) Size() int64 { return c.images[0].size }

// Time returns when the backup was made.
func (c *Chain) Time() time.Time { return c.images[0].time }

// Sum returns a checksum that covers the disk's content.
func (c *Chain) Sum() string { return c.images[0].sum() }

// Files returns the images of the chain, newest first. The chain must come from Open.
func (c *Chain) Files() []*os.File {
	all := make([]*os.File, len(c.images))
	for k, i := range c.images {
		all[k] = i.file.(*os.File)
	}
	return all
}

// sums returns the newest table for a part of the disk, which has the checksums of all its clusters. It returns nil if
// the part is all zeros.
func (c *Chain) sums(part int) (*table, error) {
	for _, i := range c.images {
		if t, err := i.table(part); t != nil || err != nil {
			return t, err
		}
	}
	return nil, nil
}

// NextData returns the first offset at or after at that may hold data, or the disk's size. On error, it returns the
// offset at which the search failed.
func (c *Chain) NextData(at int64) (int64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for at < c.Size() {
		n := at / ClusterBytes
		part := int(n / clustersPerTable)
		if t, err := c.sums(part); err != nil {
			return at, err
		} else if t == nil {
			at = int64(part+1) * clustersPerTable * ClusterBytes
			continue
		} else if string(t.sum(n%clustersPerTable)) != string(zeros[:sumBytes]) {
			return at, nil
		}
		at = (n + 1) * ClusterBytes
	}
	return c.Size(), nil
}

// maxScanBytes limits how far DataUntil scans, so that a sequential reader does not scan the rest of the disk on every
// call.
const maxScanBytes = 16 << 20

// DataUntil returns the end of the data extent that starts at the offset at, or an offset within it.
func (c *Chain) DataUntil(at int64) (int64, error) {
	for end := min(at+maxScanBytes, c.Size()); at < end; {
		next, err := c.NextData(at)
		if err != nil || next > at {
			return at, err
		}
		at = min((at/ClusterBytes+1)*ClusterBytes, end)
	}
	return at, nil
}
