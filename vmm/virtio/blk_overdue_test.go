package virtio

import (
	"bytes"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/vmm/diskio"
	"github.com/pollux-ha/pollux/vmm/virtio/virtiotest"
)

// oneList puts a discard on the ring whose ranges lie at list.
func (d *disk) oneList(list uint64, n uint32) req {
	r := req{status: d.Put([]byte{0xee})}
	r.head = d.queue().Add(d.header(blkDiscard, 0), virtiotest.Desc{Addr: list, Len: n}, virtiotest.Desc{Addr: r.status, Len: 1, Flags: writable})
	return r
}

// A driver that uses one list for all discards has changed it while the first is in flight. Neither a host that takes
// over nor this one after a pause may discard what the list contains by then.
func TestBlkDiscardOfAListThatHasChanged(t *testing.T) {
	r := newRig(t)
	r.file.exact = true
	copy(r.file.data, bytes.Repeat([]byte{'x'}, len(r.file.data)))
	r.activate(t)
	d := newDisk(t, r, zeroing)
	begun := r.file.hold()
	list := d.Put(blkRange(8, 8, 0))
	q := d.oneList(list, blkRangeSize)
	d.queue().Kick()
	<-begun
	r.Do(func() { r.RAM().Write(list, blkRange(64, 8, 0)) })

	to := r.move(t)
	to.file.exact = true
	copy(to.file.data, r.file.data)
	to.activate(t)
	e := &disk{d.CloneOn(to.Machine), t, to}
	e.queue().Wait(t, 1)
	if e.statusOf(q) != blkOK || !bytes.Equal(to.file.data, bytes.Repeat([]byte{'x'}, len(to.file.data))) {
		t.Errorf("after a failover: status %d, and the disk has changed or the guest gets an error", e.statusOf(q))
	}

	r.Do(r.blk.Suspend)
	r.file.release()
	r.blk.Drain()
	copy(r.file.data, bytes.Repeat([]byte{'x'}, len(r.file.data)))
	r.activate(t)
	d.queue().Wait(t, 1)
	want := bytes.Repeat([]byte{'x'}, len(r.file.data))
	clear(want[8*sectorSize : 16*sectorSize])
	if d.statusOf(q) != blkOK || !bytes.Equal(r.file.data, want) {
		t.Errorf("after a pause: status %d, and the disk lacks the discard or has another one", d.statusOf(q))
	}
}

// A guest has given up a write that waits for space, and uses its memory for something else. What is finally written is
// what it submitted, in two parts here.
func TestBlkWriteThatWaitsKeepsItsData(t *testing.T) {
	r := newRig(t)
	r.blk.Times.Retry = time.Millisecond
	r.activate(t)
	d := newDisk(t, r, 0)
	r.file.setShort(-1)
	data, status := d.Put(sectors('a', 2)), d.Put([]byte{0xee})
	d.queue().Add(d.header(blkOut, 4), virtiotest.Desc{Addr: data, Len: 2 * sectorSize}, virtiotest.Desc{Addr: status, Len: 1, Flags: writable})
	d.queue().Kick()
	awaitShort(t, r, 1)
	r.Do(func() { r.RAM().Write(data, sectors('b', 2)) })
	r.file.setShort(0)
	d.queue().Wait(t, 1)
	if got := d.Get(status, 1)[0]; got != blkOK {
		t.Errorf("status %d", got)
	}
	mirror := make([]byte, len(r.file.data))
	r.Do(func() {
		for _, w := range r.Writes {
			w.Apply(mirror)
		}
		if !bytes.Equal(r.file.data[4*sectorSize:6*sectorSize], sectors('a', 2)) {
			t.Errorf("the disk holds %q…", r.file.data[4*sectorSize:4*sectorSize+4])
		}
		if !bytes.Equal(mirror, r.file.data) {
			t.Error("the mirror is not what the disk is")
		}
		if waiting, kept := r.blk.Held(); kept != 0 || waiting != 0 {
			t.Errorf("%d and %d bytes count as waiting", kept, waiting)
		}
	})
}

// What waits for space is bounded: at the limit a disk accepts no more requests.
func TestBlkBoundsWhatWaitsForSpace(t *testing.T) {
	r := newRig(t)
	r.blk.Times.Retry = time.Millisecond
	r.activate(t)
	d := newDisk(t, r, 0)
	r.file.setShort(-1)
	const n, size = 40, 1 << 20
	data, header := d.Put(make([]byte, size)), d.header(blkOut, 0)
	for range n {
		d.queue().Add(header, virtiotest.Desc{Addr: data, Len: size}, virtiotest.Desc{Addr: d.Alloc(1), Len: 1, Flags: writable})
	}
	d.queue().Kick()
	r.Wait(t, "all that may wait", func() bool { return r.blk.full })
	r.Do(func() {
		waiting, kept := r.blk.Held()
		if most := 2*diskio.MaxHeldBytes + blkRequestMax; kept+waiting > most || len(r.blk.inflight) >= n {
			t.Errorf("%d bytes in %d requests wait", kept+waiting, len(r.blk.inflight))
		}
	})
	r.file.setShort(0)
	d.queue().Wait(t, n)
}

// A guest is paused while one of its requests waits for long: for space, or for unresponsive storage.
func TestBlkReportsOverdueRequests(t *testing.T) {
	for name, stop := range map[string]func(*rig) (goOn func()){
		"no room": func(r *rig) func() {
			r.blk.Times.IO = time.Hour
			r.file.setShort(-1)
			return func() { r.file.setShort(0) }
		},
		"no answer": func(r *rig) func() {
			r.blk.Times.DiskFull = time.Hour
			r.file.hold()
			return r.file.release
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			o := &r.blk.Times
			o.DiskFull, o.IO, o.Check = time.Millisecond, time.Millisecond, time.Millisecond
			r.blk.Times.Retry = time.Millisecond
			stands := 0
			r.blk.OnOverdue(func(waits bool) {
				if stands--; waits {
					stands += 2
				}
			})
			goOn := stop(r)
			r.activate(t)
			d := newDisk(t, r, 0)
			d.write(3, sectors('a', 1))
			d.queue().Kick()
			r.Wait(t, "the guest is to stand still", func() bool { return stands == 1 })

			// While the whole machine is paused the disk reports nothing, and it starts over afterwards.
			r.Do(r.blk.Suspend)
			r.Do(func() {
				if stands != 0 {
					t.Errorf("a disk that is suspended keeps the guest (%d)", stands)
				}
			})
			r.activate(t)
			r.Wait(t, "the guest is to stand still again", func() bool { return stands == 1 })
			goOn()
			d.queue().Wait(t, 1)
			r.Wait(t, "the guest may run", func() bool { return stands == 0 })
		})
	}
}

// Requests that complete in time do not hold up the guest.
func TestBlkIsNotOverdue(t *testing.T) {
	r := newRig(t)
	r.blk.Times.Check = time.Microsecond
	r.blk.OnOverdue(func(bool) { t.Error("the guest is to stand still") })
	r.activate(t)
	d := newDisk(t, r, 0)
	for i := range uint16(200) {
		d.write(uint64(i), sectors('a', 1))
		d.queue().Kick()
		d.queue().Wait(t, i+1)
	}
}

// An unreadable disc is no reason to pause a guest: it gets an error, and none of the data that is eventually read.
func TestDriveGivesUpAStuckMedium(t *testing.T) {
	m, file := medium(t, 'a', 20)
	r := startDrive(t, m)
	r.Do(func() { r.drive.Times.IO, r.drive.Times.Check = time.Hour, time.Millisecond })
	r.drive.OnOverdue(func(bool) { t.Error("the guest is to stand still") })
	begun := file.hold()
	q := r.ask()
	<-begun // a read that is given up earlier never reaches the file
	r.Do(func() { r.drive.Times.IO = time.Millisecond })
	r.disk.queue().Wait(t, 1)
	if got := r.disk.statusOf(q); got != blkIOErr {
		t.Errorf("status %d", got)
	}
	file.release()
	r.Do(r.drive.Suspend)
	r.drive.Drain()
	if !bytes.Equal(r.disk.Get(q.data, driveBlock), make([]byte, driveBlock)) {
		t.Error("what was read after the guest had got an error is in its memory")
	}
}
