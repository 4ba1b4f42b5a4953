package backupstore

import (
	"fmt"
	"io"
	"slices"
)

// cachedMaps is how many cluster maps a Chain keeps, at 256 KiB each. File systems scatter their metadata over the disk.
const cachedMaps = 32

// clusterMap merges the tables of a chain for 512 MiB of the disk. It is immutable.
type clusterMap struct {
	part     int
	clusters []location
	err      error // why some are unknown
}

// location is where a cluster is stored. Without an image it is all zeros, unless its offset is unknownOffset.
// In a packed backup, the offset is a blobRef.
type location struct {
	image  *image
	offset int64
	sum    [sumBytes]byte
}

const unknownOffset = -1

func (c *Chain) clusterMap(part int) *clusterMap {
	c.mu.Lock()
	defer c.mu.Unlock()
	var m *clusterMap
	if k := slices.IndexFunc(c.maps, func(m *clusterMap) bool { return m.part == part }); k >= 0 {
		m = c.maps[k]
		c.maps = slices.Delete(c.maps, k, k+1)
	} else if m = c.mergeTables(part); IsUnreadable(m.err) {
		return m // the next read tries again
	}
	c.maps = slices.Insert(c.maps[:min(len(c.maps), cachedMaps-1)], 0, m)
	return m
}

// mergeTables stops at a damaged table, because older images may have outdated data.
func (c *Chain) mergeTables(part int) *clusterMap {
	m := &clusterMap{part: part, clusters: slices.Repeat([]location{{offset: unknownOffset}}, clustersPerTable)}
	unknown := clustersPerTable
	for _, i := range c.images {
		var t *table
		if t, m.err = i.table(part); m.err != nil {
			break
		}
		for k := int64(0); t != nil && k < clustersPerTable; k++ {
			switch e, sum := t.entry(k), [sumBytes]byte(t.sum(k)); {
			case m.clusters[k].offset != unknownOffset:
			case i.index != nil && e != 0:
				m.clusters[k], unknown = location{i, int64(e), sum}, unknown-1
			case e&flagZero != 0 || e == 0 && sum == [sumBytes]byte{}:
				m.clusters[k], unknown = location{}, unknown-1
			case e != 0:
				m.clusters[k], unknown = location{i, int64(e & offsetMask), sum}, unknown-1
			}
		}
		if unknown == 0 {
			break
		}
	}
	return m
}

// readClusters reads whole clusters, starting at cluster n. Clusters that are adjacent in a file are read together.
func (c *Chain) readClusters(n int64, to []byte) error {
	if c.Packed() {
		return c.readPacked(n, to)
	}
	for len(to) > 0 {
		m := c.clusterMap(int(n / clustersPerTable))
		run := m.clusters[n%clustersPerTable:]
		first, count := run[0], 1
		for count < min(len(run), len(to)/ClusterBytes) && run[count].image == first.image && run[count].offset == first.offset+int64(count)*ClusterBytes {
			count++
		}
		switch data := to[:count*ClusterBytes]; {
		case first.image != nil:
			if err := first.image.readData(run[:count], data); err != nil {
				if IsDamage(err) {
					c.mu.Lock()
					first.image.damage = err
					c.mu.Unlock()
				}
				return err
			}
		case first.offset == unknownOffset && m.err != nil:
			return m.err
		default:
			clear(data)
		}
		n, to = n+int64(count), to[count*ClusterBytes:]
	}
	return nil
}

func (c *Chain) readPacked(n int64, to []byte) error {
	var blobs []blobRead
	var m *clusterMap
	for data := range slices.Chunk(to, ClusterBytes) {
		if part := int(n / clustersPerTable); m == nil || m.part != part {
			m = c.clusterMap(part)
		}
		switch l := m.clusters[n%clustersPerTable]; {
		case m.err != nil:
			return m.err
		case l.image != nil:
			blobs = append(blobs, clusterRead(blobRef(l.offset), l.sum, data))
		default:
			clear(data)
		}
		n++
	}
	return c.images[0].packs.read(blobs)
}

// readData reads and verifies consecutive clusters of the file. It is safe for concurrent use.
func (i *image) readData(run []location, to []byte) error {
	err := i.retry.Do(func() error {
		if err := i.read(to, run[0].offset); err != nil {
			return err
		}
		for k, l := range run {
			if sumOf(to[k*ClusterBytes:][:ClusterBytes]) != l.sum {
				return fmt.Errorf("%w: checksum mismatch in the data at byte %d", ErrDamaged, l.offset)
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("%s: %w", i.name, err)
	}
	return nil
}

// ReadAt reads from the disk. An error names the damaged image.
func (c *Chain) ReadAt(p []byte, off int64) (int, error) {
	return ReadAligned(p, off, c.Size(), func(data []byte, off int64) error { return c.readClusters(off/ClusterBytes, data) })
}

// ReadAligned implements io.ReaderAt for a disk of the given size, using a function that reads only whole clusters.
func ReadAligned(p []byte, off, size int64, read func(data []byte, off int64) error) (n int, err error) {
	if off < 0 {
		return 0, fmt.Errorf("read at offset %d", off)
	}
	if int64(len(p)) > size-off {
		p, err = p[:max(0, size-off)], io.EOF
	}
	if len(p) == 0 {
		return 0, err
	}
	data, skip := p, off%ClusterBytes
	if skip != 0 || len(p)%ClusterBytes != 0 {
		data = make([]byte, clusters(skip+int64(len(p)))*ClusterBytes)
	}
	if err := read(data, off-skip); err != nil {
		return 0, err
	}
	return copy(p, data[skip:]), err
}
