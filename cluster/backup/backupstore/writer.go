package backupstore

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// writer writes one image. Writes may come in any order, and replace the disk's previous content, which is initially
// that of the base. The caller must supply the whole disk, zeros included.
type writer struct {
	file imageFile
	size int64
	base *Chain // nil for a full image
	l1   []uint64
	sums []digest
	end  int64 // end of the file, where the next cluster goes
	// current is the table of currentPart. dirty is true if it has unwritten changes.
	current     table
	currentPart int
	dirty       bool
	// clusters counts the data clusters in the image. damage is the error from reading the base's checksums.
	clusters        int64
	damage          error
	descriptionJSON string // for the header
	buf             [ClusterBytes]byte
}

func newWriter(f fsproxy.File, size int64, base *Chain) *writer {
	n := tables(size)
	return &writer{file: f, size: size, base: base, l1: make([]uint64, n), sums: make([]digest, n), end: ClusterBytes, currentPart: -1}
}

// loadTable makes the table of cluster n the current one.
func (w *writer) loadTable(n int64) error {
	part := int(n / clustersPerTable)
	if w.currentPart == part {
		return nil
	}
	if err := w.flushTable(); err != nil {
		return err
	}
	w.currentPart = -1
	if at := int64(w.l1[part] & offsetMask); at != 0 {
		if _, err := w.file.ReadAt(w.current[:], at); err != nil {
			return err
		}
	} else {
		clear(w.current[:])
		if w.base != nil {
			w.inheritSums(part)
		}
	}
	w.currentPart = part
	return nil
}

// inheritSums copies the checksums from the base. If they are unreadable, it sets them to match no cluster, so that all
// are written.
func (w *writer) inheritSums(part int) {
	t, err := w.base.sums(part)
	switch {
	case err != nil:
		w.damage = err
		for k := ClusterBytes; k < tableBytes; k++ {
			w.current[k] = 0xff
		}
	case t != nil:
		copy(w.current[ClusterBytes:], t[ClusterBytes:])
	}
}

// flushTable writes the current table if it is dirty.
func (w *writer) flushTable() error {
	if !w.dirty {
		return nil
	}
	if w.l1[w.currentPart] == 0 {
		w.l1[w.currentPart] = uint64(w.end) | flagCopied
		w.end += tableBytes
	}
	w.sums[w.currentPart] = sha256.Sum256(w.current[:])
	if _, err := w.file.WriteAt(w.current[:], int64(w.l1[w.currentPart]&offsetMask)); err != nil {
		return err
	}
	w.dirty = false
	return nil
}

// WriteAt writes data of the disk.
func (w *writer) WriteAt(data []byte, off int64) error {
	b := w.buf[:]
	for len(data) > 0 {
		n, within := off/ClusterBytes, off%ClusterBytes
		k := min(ClusterBytes-within, int64(len(data)))
		if err := w.loadTable(n); err != nil {
			return err
		}
		if within > 0 || k < min(ClusterBytes, w.size-off) {
			if err := w.readCluster(n, b); err != nil {
				return err
			}
		} else {
			clear(b[k:]) // beyond the disk's end
		}
		copy(b[within:], data[:k])
		if err := w.setCluster(n%clustersPerTable, b, sumOf(b)); err != nil {
			return err
		}
		off, data = off+k, data[k:]
	}
	return nil
}

// Zero writes a range of zeros. It must start at a cluster boundary, and end at one or at the disk's end.
func (w *writer) Zero(off, bytes int64) error {
	for n, end := off/ClusterBytes, (off+bytes+ClusterBytes-1)/ClusterBytes; n < end; n++ {
		if n%clustersPerTable == 0 && w.empty(int(n/clustersPerTable)) {
			n += clustersPerTable - 1
			continue
		}
		if err := w.loadTable(n); err != nil {
			return err
		}
		if err := w.setCluster(n%clustersPerTable, zeros[:], [sumBytes]byte{}); err != nil {
			return err
		}
	}
	return nil
}

// empty reports whether neither this image nor its base has a table for a part of the disk, which is then all zeros.
func (w *writer) empty(part int) bool {
	return w.currentPart != part && w.l1[part] == 0 &&
		(w.base == nil || !slices.ContainsFunc(w.base.images, func(i *image) bool { return part < len(i.l1) && i.l1[part] != 0 }))
}

// readCluster reads a cluster of the current table.
func (w *writer) readCluster(n int64, to []byte) error {
	switch e := w.current.entry(n % clustersPerTable); {
	case e&offsetMask != 0:
		_, err := w.file.ReadAt(to, int64(e&offsetMask))
		return err
	case e&flagZero == 0 && w.base != nil:
		return w.base.readClusters(n, to)
	}
	clear(to)
	return nil
}

// setCluster stores data, whose checksum is sum, in a cluster of the current table, unless it is unchanged.
func (w *writer) setCluster(k int64, data []byte, sum [sumBytes]byte) error {
	if string(sum[:]) == string(w.current.sum(k)) {
		return nil
	}
	e := w.current.entry(k)
	if e&offsetMask == 0 {
		e = flagZero
		if sum != [sumBytes]byte{} {
			e = uint64(w.end) | flagCopied
			w.end += ClusterBytes
			w.clusters++
		}
	}
	if at := int64(e & offsetMask); at != 0 {
		if _, err := w.file.WriteAt(data, at); err != nil {
			return err
		}
	}
	w.current.setEntry(k, e)
	copy(w.current.sum(k), sum[:])
	w.dirty = true
	return nil
}

// finish writes the metadata and syncs the image. disks is the number of disks in the same backup.
func (w *writer) finish(now time.Time, disks int) error {
	if err := w.flushTable(); err != nil {
		return err
	}
	h := head{size: w.size, time: now, disks: disks, l1Offset: w.end, descriptionJSON: w.descriptionJSON}
	if w.base != nil {
		h.backing, h.backingRoot = strings.TrimSuffix(w.base.images[0].name, encryptedSuffix), w.base.images[0].root
	}
	first, sums := make([]byte, 0, 8*len(w.l1)), make([]byte, 0, sha256.Size*len(w.sums))
	for k, at := range w.l1 {
		first, sums = be.AppendUint64(first, at), append(sums, w.sums[k][:]...)
	}
	h.refcountOffset = h.l1Offset + clusters(int64(len(first)))*ClusterBytes
	_, err := w.file.WriteAt(first, h.l1Offset)
	if err != nil {
		return err
	}
	if h.refcountClusters, h.sumsOffset, err = w.writeRefcounts(h.refcountOffset); err != nil {
		return err
	}
	header := h.encode()
	root := rootOf(header, first, sums)
	copy(header[rootOffset:], root[:])
	for _, piece := range []struct {
		b  []byte
		at int64
	}{{sums, h.sumsOffset}, {header, 0}} {
		if _, err := w.file.WriteAt(piece.b, piece.at); err != nil {
			return err
		}
	}
	return errors.Join(w.file.Truncate(h.sumsOffset+clusters(int64(len(sums)))*ClusterBytes), w.file.Sync())
}

func clusters(bytes int64) int64 { return (bytes + ClusterBytes - 1) / ClusterBytes }

// writeRefcounts writes the refcount table at the offset at, followed by the refcount blocks, which cover all clusters
// up to their own end. Every cluster has a count of 1, except that checksum clusters appear free to other tools.
func (w *writer) writeRefcounts(at int64) (tableClusters int, end int64, err error) {
	const perBlock = ClusterBytes / 2
	before, table, blocks := at/ClusterBytes, int64(1), int64(1)
	for {
		n := (before + table + blocks + perBlock - 1) / perBlock
		if n <= blocks && clusters(8*n) <= table {
			break
		}
		table, blocks = max(table, clusters(8*n)), max(blocks, n)
	}
	var free []int64
	for _, at := range w.l1 {
		for k := int64(1); at != 0 && k < tableBytes/ClusterBytes; k++ {
			free = append(free, int64(at&offsetMask)/ClusterBytes+k)
		}
	}
	slices.Sort(free)
	refcountTable := make([]byte, 0, 8*blocks)
	for block := range blocks {
		refcountTable = be.AppendUint64(refcountTable, uint64(at+(table+block)*ClusterBytes))
	}
	if _, err := w.file.WriteAt(refcountTable, at); err != nil {
		return 0, 0, err
	}
	b := make([]byte, ClusterBytes)
	for block := range blocks {
		clear(b)
		from := block * perBlock
		for k := range min(perBlock, before+table+blocks-from) {
			be.PutUint16(b[2*k:], 1)
		}
		for ; len(free) > 0 && free[0] < from+perBlock; free = free[1:] {
			be.PutUint16(b[2*(free[0]-from):], 0)
		}
		blockOffset := at + (table+block)*ClusterBytes
		if _, err := w.file.WriteAt(b, blockOffset); err != nil {
			return 0, 0, err
		}
	}
	return int(table), at + (table+blocks)*ClusterBytes, nil
}

// unusableBase returns why an image can't build on base, or "" if it can.
func unusableBase(base *Chain, size int64) string {
	switch {
	case base.images[0].index != nil:
		return base.images[0].name + " has a later format"
	case len(base.images) == MaxChain:
		return fmt.Sprintf("%s has reached the limit of %d earlier backups in its chain", base.images[0].name, MaxChain-1)
	}
	return largerBase(base, size)
}

func largerBase(base *Chain, size int64) string {
	if base.Size() > size {
		return base.images[0].name + " is from a larger disk"
	}
	return ""
}
