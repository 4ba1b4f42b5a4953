package replica

import (
	"fmt"
	"testing"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/writeintent"
)

// TestRejoinByRecord: a replica takes a base up with the epoch that it is for; when its host comes back it sends digests only
// of what either side has written since.
func TestRejoinByRecord(t *testing.T) {
	id := checkpoint.BaseID{7}
	for _, tc := range []struct {
		here, there bool // written since
	}{{}, {here: true}, {there: true}} {
		t.Run(fmt.Sprintf("%+v", tc), func(t *testing.T) {
			dir := t.TempDir()
			r := newRigIn(t, dir, 0)
			r.applied(1, raftstate.Solo, a1, raftstate.ProcessID{}, 0)
			p := r.dial(checkpoint.Hello{Term: 1})
			if b := expect[*checkpoint.DiskBase](p); !b.Base.IsZero() {
				t.Errorf("new disks have a base: %+v", b)
			}
			if d := expect[*checkpoint.DiskDigests](p); !d.Last || d.First != 0 {
				t.Errorf("%+v", d)
			}
			if err := p.w.Write(&checkpoint.DiskBase{Base: id, Epoch: 3}); err != nil {
				t.Fatal(err)
			}
			p.send(1, 1, checkpoint.FlagSyncing, nil)
			p.acked(1)
			p.send(2, 1, 0, nil)
			p.acked(2)
			if !r.store.Base().IsZero() {
				t.Error("the base was taken up too early")
			}
			p.send(3, 1, 0, nil)
			if b := expect[*checkpoint.DiskBase](p); b.Base != id || r.store.Base() != id {
				t.Errorf("%+v was taken up", b)
			}
			if tc.here {
				p.send(4, 1, 0, nil)
				p.acked(4)
			}
			r.side.Close()
			if err := r.store.Close(); err != nil {
				t.Fatal(err)
			}

			r = newRigIn(t, dir, 0)
			r.applied(1, raftstate.Solo, a1, raftstate.ProcessID{}, 0)
			p = r.dial(checkpoint.Hello{Term: 1})
			if b := expect[*checkpoint.DiskBase](p); b.Base != id {
				t.Fatalf("the host comes back with %+v", b)
			}
			m := &checkpoint.DiskChanges{Base: id, RegionBytes: writeintent.RegionBytes, Disks: [][]uint64{{0}}}
			if tc.there {
				m.Disks[0][0] = 1
			}
			if err := p.w.Write(m); err != nil {
				t.Fatal(err)
			}
			d := expect[*checkpoint.DiskDigests](p)
			if hasDigests := len(d.Digests) > 0; !d.Last || hasDigests != (tc.here || tc.there) {
				t.Errorf("%+v", d)
			}
		})
	}
}

func TestPartialBaseWaitsForItsEpoch(t *testing.T) {
	id, r := checkpoint.BaseID{7}, newRigIn(t, t.TempDir(), 0)
	r.applied(1, raftstate.Solo, a1, raftstate.ProcessID{}, 0)
	p := r.dial(checkpoint.Hello{Term: 1})
	expect[*checkpoint.DiskBase](p)
	expect[*checkpoint.DiskDigests](p)
	if err := p.w.Write(&checkpoint.PartialBase{DiskBase: checkpoint.DiskBase{Base: id, Epoch: 3}, Synced: []int64{512}}); err != nil {
		t.Fatal(err)
	}
	for e := raftstate.Epoch(1); e < 3; e++ {
		p.send(e, 1, checkpoint.FlagSyncing, nil)
		p.acked(e)
	}
	if _, err := r.store.Marker(); err != nil || !r.store.Base().IsZero() {
		t.Errorf("the base was adopted too early, or %v", err)
	}
	p.send(3, 1, checkpoint.FlagSyncing, nil)
	if b := expect[*checkpoint.DiskBase](p); b.Base != id || r.store.Record().Count() != 1 {
		t.Errorf("%+v, with %d regions left", b, r.store.Record().Count())
	}
}

func TestDigestsPause(t *testing.T) {
	r := newRigIn(t, t.TempDir(), 0)
	if !r.store.TakeBase(checkpoint.BaseID{7}) { // so that the digests wait for DiskChanges
		t.Fatal("no base")
	}
	r.applied(1, raftstate.Solo, a1, raftstate.ProcessID{}, 0)
	p := r.dial(checkpoint.Hello{Term: 1})
	send := func(m checkpoint.Message) {
		if err := p.w.Write(m); err != nil {
			t.Fatal(err)
		}
	}
	expect[*checkpoint.DiskBase](p)
	send(&checkpoint.DigestFlow{Pause: true})
	send(&checkpoint.DiskChanges{Why: "no record"})
	for range 10 { // heartbeats
		if m, is := expect[checkpoint.Message](p).(*checkpoint.DiskDigests); is {
			t.Fatalf("%+v during a pause", m)
		}
		send(&checkpoint.Heartbeat{Term: 1})
	}
	send(&checkpoint.DigestFlow{})
	expect[*checkpoint.DiskDigests](p)
}
