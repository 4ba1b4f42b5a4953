package cbt

import (
	"context"
	"errors"
)

// ErrChanged means that a block has been written since its checksum was looked up.
var ErrChanged = errors.New("the block has changed")

// Verify reads the data in a byte range, checks it against the cached checksums, and caches the missing ones. It skips
// unreadable blocks.
func (p *Pass) Verify(offset, n int64) {
	first, end := Blocks(offset, min(n, p.size-offset))
	entries := make([]byte, (end-first)*SumBytes)
	p.t.entries(first, entries)
	var blocks Bitmap
	allocated := Allocated(p.disk.NextData)
	for block := first; block < end; block++ {
		if Sum(entries[(block-first)*SumBytes:]) != unknown || allocated(block) {
			blocks.Add(block, block+1)
		}
	}
	p.skipUnreadable = true
	_ = p.readAll(context.Background(), &blocks, p.disk, false, func(int64, []byte, []Sum) error { return nil })
}

// Checksum returns the cached checksum of a block.
func (t *Tracker) Checksum(block int64) (sum Sum, known bool) {
	t.entries(block, sum[:])
	return fromEntry(sum), sum != unknown
}

func fromEntry(entry Sum) Sum {
	if entry == zeroEntry {
		return Sum{}
	}
	return entry
}

// Forget drops the checksum of a block.
func (t *Tracker) Forget(block int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.markStale(block, block+1)
}

// Restore calls write if sum is still the block's checksum, and keeps other writes to the block waiting meanwhile. Data
// with that checksum is what the block should hold, so its origin and age don't matter, and the checksum stays valid.
func (t *Tracker) Restore(block int64, sum Sum, write func() error) error {
	t.io.Lock()
	defer t.io.Unlock()
	done := make(chan struct{})
	t.mu.Lock()
	t.restoring, t.restored = block, done
	t.mu.Unlock()
	defer func() {
		t.mu.Lock()
		t.restored = nil
		t.mu.Unlock()
		close(done)
	}()
	var entry Sum
	if t.readValid(block, entry[:]); entry == unknown || fromEntry(entry) != sum {
		return ErrChanged
	}
	return write()
}
