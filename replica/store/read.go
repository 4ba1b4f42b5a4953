package store

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// ReadCommitted reads a disk range as of the epochs committed so far, and nothing later. It does not block, and wait
// returns the content. An unreadable range does not fail the store.
func (s *Store) ReadCommitted(disk int, offset int64, n int) (wait func() ([]byte, error)) {
	if disks := s.all(); disk < 0 || disk >= len(disks) || offset < 0 || n < 0 || int64(n) > disks[disk].Size()-offset {
		return func() ([]byte, error) {
			return nil, fmt.Errorf("%d bytes at %d of disk %d, which is not there", n, offset, disk)
		}
	}
	var data []byte
	var readErr error
	done := s.w.read(func() {
		if readErr = os.ErrClosed; disk < len(s.w.disks) { // it may have been detached meanwhile
			data, readErr = readRange(s.w.disks[disk], offset, make([]byte, n))
		}
	})
	return func() ([]byte, error) {
		if err := done(); err != nil {
			return nil, err
		}
		if readErr != nil {
			return nil, fmt.Errorf("read %d bytes at %d of disk %d: %w", n, offset, disk, readErr)
		}
		return data, nil
	}
}

func readRange(d io.ReaderAt, offset int64, data []byte) ([]byte, error) {
	k, err := d.ReadAt(data, offset)
	switch {
	case k == len(data):
		return data, nil
	case err == nil || errors.Is(err, io.EOF):
		return nil, io.ErrUnexpectedEOF
	}
	return nil, err
}

// Compare is the replica's part of the scrub. It compares ranges with the primary's checksums as of the epochs
// committed so far, and does not block. wait verifies and repairs them, and returns what the primary should send again:
// ranges that differ and are known to be bad here, and unreadable ones.
func (s *Store) Compare(disk int, sums []checkpoint.BlockSum) (wait func() (differ, unreadable []checkpoint.BlockRange, err error)) {
	var differ, unreadable []checkpoint.BlockRange
	var found []cbt.Damage
	done := s.w.read(func() {
		if disk >= len(s.w.disks) {
			return // it has been detached meanwhile
		}
		for _, r := range sums {
			more, err := differences(s.w.disks[disk], r)
			if found = append(found, more...); err != nil {
				unreadable = append(unreadable, r.BlockRange)
			}
		}
	})
	return func() ([]checkpoint.BlockRange, []checkpoint.BlockRange, error) {
		err := done()
		if d := s.writable(disk); d != nil && err == nil {
			err = s.unlessHungOr(s.w.stopped, func() error { differ = s.scrubCompared(d, sums, found); return nil })
		}
		if err != nil {
			return nil, nil, err
		}
		return differ, unreadable, nil
	}
}

var scrubBuffers = sync.Pool{New: func() any { return new([checkpoint.MaxBlockBytes]byte) }}

// differences returns the parts of a range that don't match its checksum. Holes are not read.
func differences(d file, r checkpoint.BlockSum) (found []cbt.Damage, err error) {
	buf := scrubBuffers.Get().(*[checkpoint.MaxBlockBytes]byte)
	defer scrubBuffers.Put(buf)
	for at, end := r.Offset, r.Offset+int64(r.Bytes); at < end; at += checkpoint.MaxBlockBytes {
		if r.Zero {
			if at = d.NextData(at); at >= end {
				break
			}
		}
		data, err := readRange(d, at, buf[:min(end-at, checkpoint.MaxBlockBytes)])
		if err != nil {
			return nil, err
		}
		diff := cbt.Damage{Offset: at, Bytes: int64(len(data)), Kind: cbt.Conflict, Own: xxh3.Hash(data), Other: r.Sum}
		if r.Zero {
			clear(data)
			diff.Other = xxh3.Hash(data)
		}
		if diff.Own != diff.Other {
			found = append(found, diff)
		}
	}
	return found, nil
}
