package virtio

import "testing"

func (f *memFile) grow(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.data = append(f.data, make([]byte, n)...)
}

// A guest is notified at once that its disk has grown. If it was not notified before a failover, it is afterwards.
func TestBlkGrows(t *testing.T) {
	r := newRig(t)
	r.activate(t)
	d := newDisk(t, r, 0)
	had, asked := uint64(r.file.Size()/sectorSize), uint16(0)
	writeBeyond := func(d *disk) byte {
		q := d.write(had, sectors('n', 1))
		d.queue().Kick()
		asked++
		d.queue().Wait(t, asked)
		return d.statusOf(q)
	}
	see := func(d *disk) (sectors, changes uint64) { return d.r.Load(d.Device, 8), d.Read(fieldGeneration, 1) }
	r.Do(r.blk.Grow)
	_, before := see(d)
	if n, changes := see(d); n != had || changes != before || writeBeyond(d) != blkIOErr {
		t.Error("a disk that has not grown is larger")
	}

	to := r.move(t)
	to.file.grow(len(to.file.data))
	e := &disk{d.CloneOn(to.Machine), t, to}
	if n, changes := see(e); n != had || changes != before {
		t.Error("the guest sees another disk before it goes on")
	}
	to.activate(t)
	if n, changes := see(e); n != 2*had || changes == before || writeBeyond(e) != blkOK {
		t.Errorf("the guest sees %d sectors of %d after a failover", n, 2*had)
	}
	to.file.grow(len(to.file.data))
	to.Do(to.blk.Grow)
	if n, _ := see(e); n != 4*had {
		t.Errorf("the guest sees %d sectors of %d", n, 4*had)
	}
	if small := newRig(t); small.Restore(small.blk, to.Save(to.blk)) == nil {
		t.Error("a host whose disk is smaller takes the guest")
	}
}
