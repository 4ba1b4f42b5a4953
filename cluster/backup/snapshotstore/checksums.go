package snapshotstore

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/storage/fsproxy"
	"github.com/pollux-ha/pollux/storage/reflink"
)

// A checksum file has an XXH3 for each block of a disk. That of zeros is 0, so the file is as sparse as the disk.
const (
	sumsSuffix = ".sums"
	sumBytes   = 8
	blockBytes = reflink.Align
	readBytes  = 16 * blockBytes
)

var zeroHash = xxh3.Hash(make([]byte, blockBytes))

// diskCheck reads one disk of a snapshot.
type diskCheck struct {
	*verifier
	name string
	disk backupstore.Raw
	sums fsproxy.File
}

// useSums receives the checksums of the blocks from an offset on.
type useSums func(offset int64, sums []byte) error

func roundUp(n int64) int64 { return (n + blockBytes - 1) &^ (blockBytes - 1) }

func (d *diskCheck) sumsSize() int64 { return roundUp(d.disk.Bytes) / blockBytes * sumBytes }

func (d *diskCheck) damaged(offset int64, reason string) error {
	d.result.Offset = offset
	return fmt.Errorf("%w near byte %d: %s", backupstore.ErrDamaged, offset, reason)
}

func (d *diskCheck) store(offset int64, sums []byte) error {
	_, err := d.sums.WriteAt(sums, offset/blockBytes*sumBytes)
	return err
}

// compare reads the blocks again before it reports a mismatch.
func (d *diskCheck) compare(offset int64, sums []byte) error {
	want := make([]byte, len(sums))
	if _, err := backupstore.StoredRaw(d.sums, d.sumsSize()).ReadAt(want, offset/blockBytes*sumBytes); err != nil {
		return d.failed(offset, err)
	}
	if bytes.Equal(want, sums) {
		return nil
	}
	again, err := d.readSums(offset, d.buffer[:len(sums)/sumBytes*blockBytes])
	if err == nil && !bytes.Equal(want, again) {
		err = d.damaged(offset, "the data does not match its checksum")
	}
	return err
}

// failed locates a read error that is damage.
func (d *diskCheck) failed(offset int64, err error) error {
	if backupstore.IsDamage(err) {
		return d.damaged(offset, strings.TrimPrefix(err.Error(), backupstore.ErrDamaged.Error()+": "))
	}
	return err
}

// readSums reads blocks into data, without filling the page cache, and returns their checksums.
func (d *diskCheck) readSums(offset int64, data []byte) (sums []byte, err error) {
	if _, err := d.disk.ReadAt(data, offset); err != nil {
		return nil, d.failed(offset, err)
	}
	fsproxy.Fadvise(d.disk.File, 0, offset+int64(len(data)), unix.FADV_DONTNEED)
	for block := range slices.Chunk(data, blockBytes) {
		sums = binary.LittleEndian.AppendUint64(sums, xxh3.Hash(block)^zeroHash)
	}
	return sums, nil
}

// readRange reads from a block boundary on.
func (d *diskCheck) readRange(offset, end int64, use useSums) error {
	for end = roundUp(min(end, d.disk.Bytes)); offset < end && d.ctx.Err() == nil; offset += readBytes {
		data := d.buffer[:min(readBytes, end-offset)]
		sums, err := d.readSums(offset, data)
		if err != nil {
			return err
		}
		if err := use(offset, sums); err != nil {
			return err
		}
		d.read[d.name] += int64(len(data))
		d.progress(offset, d.disk.Bytes)
		d.pace()
	}
	return context.Cause(d.ctx)
}

// readAll reads everything but holes.
func (d *diskCheck) readAll(use useSums) error {
	for end := int64(0); ; {
		start, err := d.disk.NextData(roundUp(end))
		if err != nil || start >= d.disk.Bytes {
			return err
		}
		if end, err = d.disk.DataUntil(start); err != nil {
			return err
		}
		if err := d.readRange(start&^(blockBytes-1), end, use); err != nil {
			return err
		}
	}
}

// compareAll compares all data with the checksums. It counts both, to notice data that has become a hole.
func (d *diskCheck) compareAll() error {
	missing := 0
	err := backupstore.Walk(d.ctx, backupstore.StoredRaw(d.sums, d.sumsSize()), func(sums []byte, _ int64) error {
		missing += countNonZero(sums)
		return nil
	}, func(int64) { d.progress(0, d.disk.Bytes) })
	if err != nil {
		return err
	}
	err = d.readAll(func(offset int64, sums []byte) error {
		missing -= countNonZero(sums)
		return d.compare(offset, sums)
	})
	if err == nil && missing != 0 {
		return fmt.Errorf("%w: %d KiB of data are missing", backupstore.ErrDamaged, missing*blockBytes>>10)
	}
	return err
}

func countNonZero(sums []byte) (n int) {
	for sum := range slices.Chunk(sums, sumBytes) {
		if binary.LittleEndian.Uint64(sum) != 0 {
			n++
		}
	}
	return n
}
