// Package cbttest has a backup chain in memory, for tests of changed block tracking.
package cbttest

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pollux-ha/pollux/storage/cbt"
)

// Image has the checksums of a disk's blocks that are not zero. As a cbt.Target it is updated by each backup.
type Image struct {
	Blocks map[int64]cbt.Sum
	next   int64
}

// Of reads the Image of a disk.
func Of(disk cbt.Disk) (*Image, error) {
	m, buf := &Image{Blocks: map[int64]cbt.Sum{}}, make([]byte, cbt.BlockBytes)
	for at := disk.NextData(0); at < disk.Size(); at = disk.NextData(m.next) {
		at -= at % cbt.BlockBytes
		data := buf[:min(cbt.BlockBytes, disk.Size()-at)]
		if _, err := disk.ReadAt(data, at); err != nil {
			return nil, err
		}
		if err := m.Data(data, at); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// Baseline is nil before the first backup has sent anything.
func (m *Image) Baseline(int) (cbt.Baseline, error) {
	if len(m.Blocks) == 0 {
		return nil, nil
	}
	return func(segment int64, into *cbt.Sums) error {
		clear(into[:])
		for block, sum := range m.Blocks {
			if block/cbt.SegmentBlocks == segment {
				*into.At(block) = sum
			}
		}
		return nil
	}, nil
}

// Truncate begins a backup.
func (m *Image) Truncate(int64) error {
	if m.next = 0; m.Blocks == nil {
		m.Blocks = map[int64]cbt.Sum{}
	}
	return nil
}

// Data implements cbt.Target.
func (m *Image) Data(data []byte, offset int64) error {
	block := offset / cbt.BlockBytes
	for content := range slices.Chunk(data, cbt.BlockBytes) {
		if m.Blocks[block] = cbt.SumOf(content); m.Blocks[block] == (cbt.Sum{}) {
			delete(m.Blocks, block)
		}
		block++
	}
	return m.advance(offset, int64(len(data)))
}

// Zeros implements cbt.Target.
func (m *Image) Zeros(offset, n int64) error {
	first, end := cbt.Blocks(offset, n)
	maps.DeleteFunc(m.Blocks, func(block int64, _ cbt.Sum) bool { return first <= block && block < end })
	return m.advance(offset, n)
}

func (m *Image) advance(offset, n int64) error {
	if offset < m.next || offset%cbt.BlockBytes != 0 || n <= 0 {
		return fmt.Errorf("%d bytes at %d follow byte %d", n, offset, m.next)
	}
	m.next = offset + n
	return nil
}

// Sync ends a backup.
func (m *Image) Sync() error { return nil }

// Equal reports whether two images have the same content.
func (m *Image) Equal(other *Image) bool { return maps.Equal(m.Blocks, other.Blocks) }
