package virtio

import (
	"bytes"
	"errors"
	"testing"

	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/virtio/virtiotest"
)

// TestBlkWriteOfDamagedPage: the data that the guest wants to write is in a page that can't be repaired. The disk keeps
// what it holds.
func TestBlkWriteOfDamagedPage(t *testing.T) {
	r := newRig(t)
	old := bytes.Repeat([]byte{7}, memory.PageSize)
	if _, err := r.file.WriteAt(old, 0); err != nil {
		t.Fatal(err)
	}
	r.RAM().OnDamage(func(int) error { return errors.New("given up") })
	r.activate(t)
	d := virtiotest.Find(t, r.Machine, r.blk.Slot(), freeRAM)
	d.Start(t, 0)
	header, status := d.Alloc(16), d.Alloc(1)
	data := (d.Alloc(3*memory.PageSize) + memory.PageSize - 1) &^ (memory.PageSize - 1)
	r.Do(func() {
		for at, b := range map[uint64][]byte{
			header: {1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}, data: bytes.Repeat([]byte{9}, memory.PageSize),
		} {
			if err := r.RAM().Write(at, b); err != nil {
				t.Fatal(err)
			}
		}
		if err := r.RAM().Poison(int(data / memory.PageSize)); errors.Is(err, memory.ErrNoPoison) {
			t.Skip("needs userfaultfd: ", err)
		} else if err != nil {
			t.Fatal(err)
		}
	})
	q := d.Queues[0]
	q.Add(virtiotest.Desc{Addr: header, Len: 16}, virtiotest.Desc{Addr: data, Len: memory.PageSize}, virtiotest.Desc{Addr: status, Len: 1, Flags: virtiotest.Write})
	q.Kick()
	r.Wait(t, "the request has ended, or the device", func() bool { return q.UsedIndex() == 1 || r.blk.status&statusNeedsReset != 0 })
	got := make([]byte, len(old))
	if _, err := r.file.ReadAt(got, 0); err != nil || !bytes.Equal(got, old) {
		t.Errorf("the disk holds %v... (%v), and held 7s where the guest wrote 9s", got[:4], err)
	}
}
