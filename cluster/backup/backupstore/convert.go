package backupstore

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sort"

	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// Converted presents a packed backup as the qcow2 images that a site receives. They are computed while they are read,
// and are the same each time, so a transfer can be resumed. It is used by one goroutine at a time.
type Converted struct {
	Manifest
	// Sent is the base for the next backup, once this one has arrived.
	Sent site.Base

	dir          fsproxy.Dir
	backup, base *Backup
	images       map[string]*image // by disk
}

// Convert opens a packed backup in the directory at path. Its images continue the series of after if they can, and
// otherwise begin one. after may be nil.
func Convert(dir fsproxy.Dir, path, guest string, number int, after *site.Base, keys encryption.Keys) (_ *Converted, err error) {
	c := &Converted{Guest: guest, Number: 1, dir: dir, images: map[string]*image{}}
	if c.backup, err = OpenBackup(dir, guest, number, keys); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			c.Close()
		}
	}()
	if after != nil && after.Directory == path && after.Position < MaxChain && after.Number != number {
		base, err := OpenBackup(dir, guest, after.Number, keys)
		switch {
		case IsUnreadable(err):
			return nil, err
		case err != nil:
		case base.ID(path) != after.Point:
			base.Close()
		default:
			c.base, c.Series, c.Number = base, after.Series, after.Position+1
		}
	}
	c.Sent = site.Base{Directory: path, Number: number, Point: c.backup.ID(path), Position: c.Number, Sums: map[string][]byte{}}
	for _, disk := range slices.Sorted(maps.Keys(c.backup.Disks)) {
		v := &virtualImage{disk: c.backup.Disks[disk], cachedPart: -1}
		if c.base != nil && c.base.Disks[disk] != nil && c.base.Disks[disk].Size() <= v.disk.Size() && len(after.Sums[disk]) == sha256.Size {
			v.base = c.base.Disks[disk]
			v.backing = &image{name: imageName(guest+"-"+disk, after.Position), root: digest(after.Sums[disk])}
		}
		i, err := v.open()
		if err != nil {
			return nil, err
		}
		c.images[disk], c.Sent.Sums[disk] = i, i.root[:]
		c.Images = append(c.Images, ManifestImage{disk, i.content.Size(), i.sum()})
	}
	c.Series = cmp.Or(c.Series, c.Images[0].Sum[:seriesDigits])
	c.Sent.Series = c.Series
	return c, nil
}

// IsPacked reports whether a backup in a directory is a packed one.
func IsPacked(dir fsproxy.Dir, guest string, number int) (bool, error) {
	files, err := Folders{Owner: Owner{Guest: guest}}.images(dir)
	return slices.ContainsFunc(files, func(f found) bool { return f.number == number && IsIndexName(f.name) }), cause(err)
}

// Close records any damage that reading has found, and closes all files.
func (c *Converted) Close() {
	for _, w := range []*Backup{c.backup, c.base} {
		if w != nil {
			w.RecordDamage(c.dir)
			w.Close()
		}
	}
}

// Read reads from one of the images.
func (c *Converted) Read(piece ManifestImage, data []byte, at int64) error {
	return c.images[piece.Disk].read(data, at)
}

// NewDeltaEncoder is the function of that name for one of the images.
func (c *Converted) NewDeltaEncoder(piece ManifestImage, at int64) (*DeltaEncoder, error) {
	return newDeltaEncoder(func() (*image, func() error, error) {
		return c.images[piece.Disk], func() error { return nil }, nil
	}, piece, at)
}

// virtualImage is the content of the qcow2 image that writer would make of a disk.
type virtualImage struct {
	disk, base *Chain // base is nil for a full image
	backing    *image // the name and the root of the base's image

	regions []region
	l1      []uint64
	sums    []digest
	end     int64 // of the last region

	// cached is the table of cachedPart, and changed are the disk's clusters that precede it in the image.
	cached     table
	cachedPart int
	changed    []int64
}

// region is the data clusters of one part of the disk, followed by its table.
type region struct {
	part  int
	start int64
}

// open lays out the image.
func (v *virtualImage) open() (*image, error) {
	n := tables(v.disk.Size())
	v.l1, v.sums, v.end = make([]uint64, n), make([]digest, n), ClusterBytes
	for part := range n {
		differs, err := v.load(region{part, v.end})
		if err != nil {
			return nil, err
		}
		if differs {
			at := v.end + int64(len(v.changed))*ClusterBytes
			v.regions, v.l1[part], v.sums[part] = append(v.regions, region{part, v.end}), uint64(at)|flagCopied, sha256.Sum256(v.cached[:])
			v.end = at + tableBytes
		}
	}
	header := &window{data: make([]byte, ClusterBytes)}
	if err := v.writeMetadata(header); err != nil {
		return nil, err
	}
	h, err := decode(header.data)
	return &image{head: h, name: v.disk.images[0].name, l1: v.l1, sums: v.sums, cachedPart: -1, content: io.NewSectionReader(v, 0, header.size)}, err
}

// load computes the table of a region, and reports whether the image needs it.
func (v *virtualImage) load(r region) (differs bool, err error) {
	i := v.disk.images[0]
	var before *table
	if v.base == nil && i.l1[r.part] == 0 {
		return false, nil
	} else if v.base != nil {
		old := v.base.images[0]
		if r.part < len(old.sums) && old.sums[r.part] == i.sums[r.part] {
			return false, nil
		}
		if before, err = old.table(r.part); err != nil {
			return false, err
		}
	}
	now, err := i.table(r.part)
	if err != nil {
		return false, err
	}
	v.cachedPart, v.changed = r.part, v.changed[:0]
	if clear(v.cached[:]); now != nil {
		copy(v.cached[ClusterBytes:], now[ClusterBytes:])
	}
	for k := range int64(clustersPerTable) {
		var was [sumBytes]byte
		if before != nil {
			was = [sumBytes]byte(before.sum(k))
		}
		switch [sumBytes]byte(v.cached.sum(k)) {
		case was:
			continue
		case [sumBytes]byte{}:
			v.cached.setEntry(k, flagZero)
		default:
			v.cached.setEntry(k, uint64(r.start+int64(len(v.changed))*ClusterBytes)|flagCopied)
			v.changed = append(v.changed, int64(r.part)*clustersPerTable+k)
		}
		differs = true
	}
	return differs, nil
}

// writeMetadata writes the header, and everything that follows the regions.
func (v *virtualImage) writeMetadata(to *window) error {
	i := v.disk.images[0]
	w := &writer{file: to, size: i.size, l1: v.l1, sums: v.sums, end: v.end, descriptionJSON: i.descriptionJSON}
	if v.backing != nil {
		w.base = &Chain{images: []*image{v.backing}}
	}
	return w.finish(i.time, i.disks)
}

func (v *virtualImage) ReadAt(p []byte, off int64) (n int, err error) {
	for n < len(p) && err == nil {
		var more int
		more, err = v.readSome(p[n:], off+int64(n))
		n += more
	}
	return n, err
}

func (v *virtualImage) readSome(p []byte, off int64) (int, error) {
	if off < ClusterBytes || off >= v.end {
		if off < ClusterBytes {
			p = p[:min(int64(len(p)), ClusterBytes-off)]
		}
		clear(p)
		return len(p), v.writeMetadata(&window{data: p, at: off})
	}
	r := v.regions[sort.Search(len(v.regions), func(k int) bool { return v.regions[k].start > off })-1]
	if v.cachedPart != r.part {
		if _, err := v.load(r); err != nil {
			return 0, err
		}
	}
	k, within := int((off-r.start)/ClusterBytes), (off-r.start)%ClusterBytes
	if k >= len(v.changed) {
		return copy(p, v.cached[off-r.start-int64(len(v.changed))*ClusterBytes:]), nil
	}
	count := 1
	for int64(count) < clusters(within+int64(len(p))) && k+count < len(v.changed) && v.changed[k+count] == v.changed[k]+int64(count) {
		count++
	}
	data := make([]byte, count*ClusterBytes)
	if err := v.disk.readClusters(v.changed[k], data); err != nil {
		return 0, fmt.Errorf("%s: %w", v.disk.images[0].name, err)
	}
	return copy(p, data[within:]), nil
}

// window is an imageFile that keeps only one range.
type window struct {
	data     []byte
	at, size int64
}

func (w *window) ReadAt([]byte, int64) (int, error) { return 0, errors.ErrUnsupported }
func (w *window) Truncate(size int64) error         { w.size = size; return nil }
func (w *window) Sync() error                       { return nil }

func (w *window) WriteAt(p []byte, off int64) (int, error) {
	if from, end := max(off, w.at), min(off+int64(len(p)), w.at+int64(len(w.data))); from < end {
		copy(w.data[from-w.at:], p[from-off:end-off])
	}
	return len(p), nil
}
