package virtio

import (
	"bytes"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/vmm/virtio/virtiotest"
)

// A kernel that starts another one in its place takes the devices' right to begin transfers away. From then on nothing of what it has asked for
// reaches memory, also where the next kernel allows transfers before it resets the device.
func TestDeviceWithoutMastery(t *testing.T) {
	r := newRig(t)
	r.activate(t)
	d := newDisk(t, r, 0)
	copy(r.file.data, sectors('a', 8))
	begun := r.file.hold()
	under := d.read(0, sectorSize)
	d.queue().Kick()
	<-begun
	d.SetBusMaster(false)
	if d.Status()&statusDriverOK != 0 {
		t.Errorf("status %#x", d.Status())
	}
	late := d.read(1, sectorSize)
	d.queue().Kick()
	interrupts := func() (n int) {
		r.Do(func() {
			for _, m := range r.MSIs {
				n += m.Count
			}
		})
		return n
	}
	before := interrupts()
	r.file.release()
	r.Do(r.blk.Suspend)
	r.blk.Drain() // so that whatever could still come has come
	if err := r.blk.Activate(); err != nil {
		t.Fatal(err)
	}
	d.SetBusMaster(true)
	d.queue().Kick()
	for name, q := range map[string]req{"under way": under, "asked for later": late} {
		if d.statusOf(q) != 0xee || !bytes.Equal(d.Get(q.data, sectorSize), make([]byte, sectorSize)) {
			t.Errorf("a request that was %s has reached memory", name)
		}
	}
	if n := interrupts(); n != before {
		t.Errorf("%d interrupts", n-before)
	}
	d.Start(t, blkFeatureFlush)
	again := d.read(2, sectorSize)
	d.queue().Kick()
	d.queue().Wait(t, 1)
	if d.statusOf(again) != blkOK {
		t.Error("the next driver's request fails")
	}
}

// A driver that sets the device up before it allows transfers is served once it does.
func TestMasteryComesLast(t *testing.T) {
	r := newRig(t)
	r.activate(t)
	d := newDisk(t, r, 0)
	d.SetBusMaster(false)
	d.Write(0x14, 1, 15)
	rd := d.read(0, sectorSize)
	d.queue().Kick()
	if d.statusOf(rd) != 0xee {
		t.Error("it is served without")
	}
	d.SetBusMaster(true)
	d.queue().Wait(t, 1)
	if d.statusOf(rd) != blkOK {
		t.Error("it is not served")
	}
}

// A driver that declines FLUSH has no way to request durability, so a write is durable by the time it completes.
func TestWriteThrough(t *testing.T) {
	r := newRig(t)
	r.activate(t)
	for _, c := range []struct {
		features uint64
		want     string
	}{{0, "write sync"}, {blkFeatureFlush, "write"}} {
		d := &disk{virtiotest.Find(t, r.Machine, r.blk.Slot(), freeRAM), t, r}
		d.EnableMSIX()
		d.Start(t, c.features)
		r.file.log = nil
		w := d.write(0, sectors('a', 1))
		d.queue().Kick()
		d.queue().Wait(t, 1)
		if got := r.file.done(); got != c.want || d.statusOf(w) != blkOK {
			t.Errorf("features %#x: %s, status %d; want %s", c.features, got, d.statusOf(w), c.want)
		}
		rd := d.read(0, sectorSize)
		d.queue().Kick()
		d.queue().Wait(t, 2)
		if got := r.file.done(); got != c.want+" read" || d.statusOf(rd) != blkOK {
			t.Errorf("features %#x: %s; a read needs no sync", c.features, got)
		}
	}
}

// done is what was done with the file.
func (f *memFile) done() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return strings.Join(f.log, " ")
}
