package virtio

import (
	"bytes"
	"testing"

	"github.com/pollux-ha/pollux/vmm/netio"
	"github.com/pollux-ha/pollux/vmm/virtio/virtiotest"
)

// Replayed frames wait for buffers, survive a pause, and precede new frames.
func TestReplay(t *testing.T) {
	r := newRig(t)
	r.activate(t)
	d := nic(t, r, virtiotest.EventIdx)
	q := d.Queues[netRX]
	observed := 0
	r.Do(r.net.Suspend)
	r.send(t, frame(9)) // stale
	r.Do(func() {
		r.net.OnReceive(func([]byte) { observed++ })
		r.net.Replay([][]byte{frame(0), []byte("no frame"), frame(1), frame(2)})
	})
	r.send(t, frame(3))
	for i := range 4 {
		r.activate(t)
		buffer := addRX(d, 1, 2048)[0]
		q.Kick()
		r.RunPolls()
		if used := q.Take(); len(used) != 1 || !bytes.Equal(d.Get(buffer+netio.HeaderBytes, uint64(used[0].Len-netio.HeaderBytes)), frame(i)[netio.HeaderBytes:]) {
			t.Fatalf("frame %d is missing: used %v", i, used)
		}
		r.stay()
	}
	if observed != 4 {
		t.Errorf("the next replica gets %d of 4 frames", observed)
	}
}
