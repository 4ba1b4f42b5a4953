package virtio

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// awaitShort waits until n requests wait for space.
func awaitShort(t *testing.T, r *rig, n int) {
	t.Helper()
	r.Wait(t, "requests that wait for space", func() bool { got, _ := r.blk.WaitingForSpace(); return got == n })
}

// A disk whose file can't grow: what the guest writes waits, however much it is, and the rest continues. When there is
// space, the writes land in the order in which they came.
func TestBlkWaitsForSpace(t *testing.T) {
	r := newRig(t)
	r.blk.Times.Retry = time.Millisecond
	r.activate(t)
	d := newDisk(t, r, 0)
	r.file.setShort(-1)
	const more = 6 // than there are workers
	var writes []req
	for i := range more {
		writes = append(writes, d.write(uint64(10+i), sectors(byte(1+i), 1)))
	}
	writes = append(writes, d.write(10, sectors('z', 1))) // over the first: it comes behind it
	d.queue().Kick()
	awaitShort(t, r, more+1)
	if _, why := r.blk.WaitingForSpace(); !errors.Is(why, unix.ENOSPC) {
		t.Errorf("they wait because of %v", why)
	}
	r.Do(func() {
		if waiting, _ := r.blk.Held(); waiting >= more*sectorSize {
			t.Errorf("what waits takes %d bytes: a guest that writes much could not read any more", waiting)
		}
	})
	rd, fl := d.read(0, sectorSize), d.flush()
	d.queue().Kick()
	d.queue().Wait(t, 2)
	if d.statusOf(rd) != blkOK || d.statusOf(fl) != blkOK {
		t.Error("a read and a flush beside them fail")
	}
	copied := make(chan error, 1)
	r.blk.CopyRange(0, r.file.Size(), func(err error) { copied <- err })
	if err := <-copied; err != nil {
		t.Errorf("a copy of the disk: %v", err)
	}
	for _, w := range writes {
		if got := d.statusOf(w); got != 0xee {
			t.Fatalf("a write that waits has completed for the guest: status %d", got)
		}
	}
	r.file.setShort(0)
	d.queue().Wait(t, uint16(2+len(writes)))
	for _, w := range writes {
		if got := d.statusOf(w); got != blkOK {
			t.Errorf("status %d", got)
		}
	}
	if n, why := r.blk.WaitingForSpace(); n != 0 || why != nil {
		t.Errorf("%d wait still: %v", n, why)
	}
	mirror := make([]byte, r.file.Size())
	r.Do(func() {
		for _, w := range r.Writes {
			w.Apply(mirror)
		}
		if !bytes.Equal(mirror, r.file.data) {
			t.Error("what was reported is not what the disk holds")
		}
		if got := r.file.data[10*sectorSize]; got != 'z' {
			t.Errorf("the later of two writes to a sector came first: %q", got)
		}
	})
}
