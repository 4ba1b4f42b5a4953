package virtio

import (
	"errors"
	"testing"

	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/virtio/virtiotest"
)

// A frame or a control command lies in a page that can't be repaired. Nothing is sent, and the process survives.
func TestNetReadsFromDamagedPage(t *testing.T) {
	r := newRig(t)
	r.RAM().OnDamage(func(int) error { return errors.New("given up") })
	r.activate(t)
	d := nic(t, r, netCtrlVQ)
	f := frame(1)
	head, reply := d.Put(f[:len(f)-1]), d.Alloc(1)
	damaged := (d.Alloc(2*memory.PageSize) + memory.PageSize - 1) &^ (memory.PageSize - 1)
	r.Do(func() {
		if err := errors.Join(r.RAM().Write(damaged, f), r.RAM().Poison(int(damaged/memory.PageSize))); errors.Is(err, memory.ErrNoPoison) {
			t.Skip("needs userfaultfd: ", err)
		} else if err != nil {
			t.Fatal(err)
		}
	})
	tx, control := d.Queues[netTX], d.Queues[netTX+1]
	tx.Add(virtiotest.Desc{Addr: damaged, Len: uint32(len(f))})
	tx.Add(virtiotest.Desc{Addr: head, Len: uint32(len(f) - 1)}, virtiotest.Desc{Addr: damaged, Len: 1})
	tx.Kick()
	control.Add(virtiotest.Desc{Addr: damaged, Len: 3}, virtiotest.Desc{Addr: reply, Len: 1, Flags: writable})
	control.Kick()
	if used := len(tx.Take()); used != 2 || len(r.Frames) != 0 || d.Get(reply, 1)[0] != ctrlErr {
		t.Errorf("%d chains used, %d frames sent, and the reply to the command is %d", used, len(r.Frames), d.Get(reply, 1)[0])
	}
}
