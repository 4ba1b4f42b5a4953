package virtio

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/vmm/diskio"
	"github.com/pollux-ha/pollux/vmm/virtio/virtiotest"
)

// The file fails a write and no sync, as when the rest of a page can't be read.
func TestFlushFailsUntilAFailedWriteIsRepeated(t *testing.T) {
	r := newRig(t)
	r.activate(t)
	d, done := newDisk(t, r, zeroing), uint16(0)
	expect := func(what string, q req, want byte) {
		t.Helper()
		done++
		d.queue().Kick()
		d.queue().Wait(t, done)
		if got := d.statusOf(q); got != want {
			t.Fatalf("%s: status %d, want %d", what, got, want)
		}
	}
	fail := func(what string, q req) {
		t.Helper()
		r.file.setFail(unix.EIO)
		expect(what, q, blkIOErr)
		r.file.setFail(nil)
	}
	fail("read", d.read(8, sectorSize))
	expect("flush after a failed read", d.flush(), blkOK)

	fail("write", d.write(8, sectors('a', 2)))
	expect("flush after the failed write", d.flush(), blkIOErr)
	expect("second flush", d.flush(), blkIOErr)
	expect("write of half the range", d.write(8, sectors('a', 1)), blkOK)
	expect("flush after half the range", d.flush(), blkIOErr)
	expect("repeated write", d.write(8, sectors('a', 2)), blkOK)
	expect("flush after the repeated write", d.flush(), blkOK)

	fail("write of zeroes", d.add(blkWriteZeroes, 0, blkRange(2, 1, 0), 0))
	expect("flush after the failed zeroes", d.flush(), blkIOErr)
	d, done = newDisk(t, r, zeroing), 0
	expect("flush after a reset", d.flush(), blkOK)
}

func TestFailedWritesAreBounded(t *testing.T) {
	var f failedWrites
	for _, failed := range []bool{true, false} {
		for i := range int64(3 * maxFailedWrites) {
			f.note(&diskio.Request{Op: diskio.Write, Ranges: []diskio.Range{{Offset: i * sectorSize, N: sectorSize}}, Failed: failed})
		}
		if len(f) > maxFailedWrites || !f.note(&diskio.Request{Op: diskio.Flush}) {
			t.Errorf("%d ranges are kept; want at most %d, and a flush that fails", len(f), maxFailedWrites)
		}
	}
}

// thinFile is large, and records what is discarded.
type thinFile struct {
	*memFile
	discarded []diskio.Range
}

func (*thinFile) Size() int64 { return 16 << 30 }

func (f *thinFile) Zero(offset, n int64, _ bool) error {
	f.discarded = append(f.discarded, diskio.Range{Offset: offset, N: n})
	return nil
}

// viostor takes max_discard_sectors for a number of logical blocks.
func TestDiscardLimitCountsLogicalBlocks(t *testing.T) {
	r, file := newRig(t), &thinFile{memFile: newMemFile(0)}
	var b *Blk
	var err error
	if r.Do(func() { b, err = NewBlk(r, r.host, diskio.Config{Index: 1, File: file, LogicalBlock: 4096}) }); err != nil {
		t.Fatal(err)
	}
	r.Machine.Activate(t, r.host, b)
	defer func() { r.Do(b.Suspend); b.Drain(); r.Do(func() { b.Close() }) }()
	d := &disk{virtiotest.Find(t, r.Machine, b.Slot(), freeRAM), t, r}
	d.Start(t, blkFeatureFlush|blkFeatureDiscard)
	const most = 8 * blkDiscardSectors
	longest, tooLong := d.add(blkDiscard, 0, blkRange(8, most, 0), 0), d.add(blkDiscard, 0, blkRange(8, most+8, 0), 0)
	d.queue().Kick()
	d.queue().Wait(t, 2)
	if d.statusOf(longest) != blkOK || d.statusOf(tooLong) != blkIOErr {
		t.Errorf("status %d at the limit, %d beyond it", d.statusOf(longest), d.statusOf(tooLong))
	}
	next := int64(8 * sectorSize)
	for _, z := range file.discarded {
		if z.Offset != next || z.N > blkDiscardSectors*sectorSize {
			t.Fatalf("discarded %v", file.discarded)
		}
		next += z.N
	}
	if next != (8+most)*sectorSize {
		t.Errorf("discarded %v", file.discarded)
	}
}
