package store

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/zeebo/xxh3"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/internal/cpuyield"
)

// ChunkBytes is the unit in which disks are compared for a resync.
const ChunkBytes = 64 << 10

// minRun is the number of chunks from which a hole gets a message that only counts them.
const minRun = 64

// Digests reads the disks and passes their chunks' digests to send, until that fails. Read-only disks are included,
// because they must be equal on both hosts. remote lists the primary's changes since a base. If this host's bitmap has
// the same base, only regions that either host has changed are read. Otherwise, or if remote is nil, everything is.
//
// It may run concurrently with the worker. A chunk that changes meanwhile has its old or its new digest, and either is
// right, because the writes that follow in the stream are applied afterwards.
func (s *Store) Digests(remote *checkpoint.DiskChanges, send func(*checkpoint.DiskDigests) error) error {
	disks := s.Disks()
	sizes := sizesOf(disks) // if a disk grows during the comparison, the new part reads as zeros on both hosts
	return s.unlessHung(func() error { return s.digests(remote, disks, sizes, send) })
}

// unlessHung runs fn and waits for it, unless a disk hangs.
func (s *Store) unlessHung(fn func() error) error { return s.unlessHungOr(nil, fn) }

// unlessHungOr also stops waiting when closed is closed.
func (s *Store) unlessHungOr(closed <-chan struct{}, fn func() error) error {
	done := make(chan error, 1)
	go func() { done <- fn() }()
	select {
	case err := <-done:
		return err
	case <-s.w.hung:
		return s.w.failure()
	case <-closed:
		return ErrClosed
	}
}

func (s *Store) digests(remote *checkpoint.DiskChanges, disks []*Disk, sizes []int64, send func(*checkpoint.DiskDigests) error) error {
	// Before a flush, a range that is reported as a hole may hold data (blockfile.NextData).
	if err := s.w.do(s.w.syncDisks); err != nil {
		return err
	}
	giveWay, end := cpuyield.Begin()
	defer end()
	local := s.since(remote)
	buf := make([]byte, ChunkBytes)
	zero := digest(make([]byte, ChunkBytes))
	for i, disk := range disks {
		d, size := s.watch.File(disk), sizes[i]
		chunks := uint64(size+ChunkBytes-1) / ChunkBytes
		m := &checkpoint.DiskDigests{Disk: uint8(i), ChunkBytes: ChunkBytes}
		unreadable := 0 // chunks in a row
		var data int64  // where the next data of a sparse file begins
		for c := uint64(0); c < chunks; {
			at := int64(c) * ChunkBytes
			if local != nil && !local.Has(i, at/int64(local.RegionBytes)) {
				if len(m.Digests) > 0 || m.Zeros > 0 {
					if err := send(m); err != nil {
						return err
					}
				}
				c = min(chunks, uint64(local.Next(i, at/int64(local.RegionBytes), size/int64(local.RegionBytes)+1))*uint64(local.RegionBytes/ChunkBytes))
				m = &checkpoint.DiskDigests{Disk: uint8(i), ChunkBytes: ChunkBytes, First: c, Last: c == chunks}
				if m.Last {
					if err := send(m); err != nil {
						return err
					}
				}
				continue
			}
			n := min(ChunkBytes, size-at)
			if data < at+n {
				data = d.NextData(max(at, data))
			}
			run := uint64(max(data-at, 0)) / ChunkBytes // whole chunks without data
			switch {
			case run >= minRun && len(m.Digests) == 0:
				m.Zeros += run
				c += run
			case run >= minRun: // begins a message of its own
			case run > 0:
				m.Digests = append(m.Digests, zero)
				c++
			default:
				// An unreadable chunk gets the digest of no data, so the primary overwrites it.
				chunk, err := readRange(d, at, buf[:n])
				if unreadable++; err == nil {
					unreadable = 0
				} else if disk.ReadOnly || !errors.Is(err, syscall.EIO) || unreadable > maxUnreadable {
					return fmt.Errorf("read disk %s for its digests: %w", disk.Name(), err)
				}
				m.Digests = append(m.Digests, digest(chunk))
				giveWay()
				c++
			}
			m.Last = c == chunks
			if m.Last || len(m.Digests) == checkpoint.MaxDigestsPerMessage || run >= minRun && len(m.Digests) > 0 {
				if err := send(m); err != nil {
					return err
				}
				m = &checkpoint.DiskDigests{Disk: uint8(i), ChunkBytes: ChunkBytes, First: c}
			}
		}
	}
	return nil
}

// since returns what either host has changed since the base of remote, or nil if their bitmaps have no common base.
func (s *Store) since(remote *checkpoint.DiskChanges) *checkpoint.DiskChanges {
	if remote == nil || remote.Base.IsZero() || len(remote.Disks) != len(s.all()) {
		return nil
	}
	local := s.record.Since(remote.Base)
	if local.Base.IsZero() || local.RegionBytes != remote.RegionBytes || local.RegionBytes%ChunkBytes != 0 {
		return nil
	}
	for i, words := range local.Disks {
		for k := range min(len(words), len(remote.Disks[i])) {
			words[k] |= remote.Disks[i][k]
		}
	}
	return local
}

func digest(b []byte) checkpoint.Digest { return checkpoint.Digest(xxh3.Hash128(b).Bytes()) }
