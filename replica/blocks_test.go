package replica

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/store/storetest"
)

// A primary whose disk can't be read gets the range as of the newest epoch, though its writes may still be in the journal.
func TestBlocksCopy(t *testing.T) {
	r := newRig(t)
	r.applied(1, raftstate.Solo, a1, raftstate.ProcessID{}, 0)
	p := r.dial(checkpoint.Hello{Term: 1})
	ask := func(epoch raftstate.Epoch, offset int64) *checkpoint.BlocksCopy {
		t.Helper()
		if err := p.w.Write(&checkpoint.BlocksWanted{ID: uint64(epoch), Epoch: epoch, Offset: offset, Bytes: 512}); err != nil {
			t.Fatal(err)
		}
		c := expect[*checkpoint.BlocksCopy](p)
		if c.ID != uint64(epoch) {
			t.Fatalf("an answer to %d", c.ID)
		}
		return c
	}
	p.send(1, 1, checkpoint.FlagSyncing, nil)
	p.acked(1)
	if c := ask(1, 512); c.Data != nil {
		t.Error("a copy from a disk that is being synced")
	}
	for e := raftstate.Epoch(2); e <= 9; e++ {
		p.send(e, 1, 0, func(ep *checkpoint.Epoch) { ep.Writes[0].Offset = 4096 })
		if c := ask(e, 4096); c.Epoch != e || !strings.HasPrefix(string(c.Data), "write "+string(rune('0'+e))) || len(c.Data) != 512 {
			t.Errorf("epoch %d, %d bytes: %.10q, want epoch %d", c.Epoch, len(c.Data), c.Data, e)
		}
	}
	if c := ask(10, 4096); c.Data != nil {
		t.Error("a copy of an epoch that is not here")
	}
	if err := p.w.Write(&checkpoint.BlocksWanted{Epoch: 9, Offset: diskBytes - 256, Bytes: 512}); err != nil {
		t.Fatal(err)
	}
	for range p.messages { // the stream ends: the disk is not that long
	}
}

// The sums of a disk speak of their epoch, though writes of later ones follow at once. A block that contradicts its checksum
// is asked for again from a primary that answers no queries.
func TestDiskScrubFindsAChange(t *testing.T) {
	r := newRig(t)
	r.applied(1, raftstate.Solo, a1, raftstate.ProcessID{}, 0)
	p := r.dial(checkpoint.Hello{Term: 1})
	disk := make([]byte, diskBytes)
	write := func(e raftstate.Epoch) {
		data := bytes.Repeat([]byte{byte(e)}, 5000)
		p.send(e, 1, 0, func(ep *checkpoint.Epoch) { ep.Writes = []checkpoint.DiskWrite{{Offset: 3000, Data: data}} })
		copy(disk[3000:], data)
	}
	sums := func(e raftstate.Epoch) {
		t.Helper()
		m := &checkpoint.BlockSums{Epoch: e, Ranges: []checkpoint.BlockSum{
			checkpoint.SumBlocks(0, disk[:checkpoint.MaxBlockBytes]),
			{BlockRange: checkpoint.BlockRange{Offset: checkpoint.MaxBlockBytes, Bytes: diskBytes - checkpoint.MaxBlockBytes}, Zero: true},
		}}
		if err := p.w.Write(m); err != nil {
			t.Fatal(err)
		}
	}
	for e := raftstate.Epoch(1); e <= 50; e++ {
		write(e)
		sums(e)
	}
	write(51)
	for expect[*checkpoint.Ack](p).Epoch < 51 { // what came before it has been read
	}
	if _, err := r.store.Marker(); err != nil { // and compared
		t.Fatal(err)
	}
	const rotten = 10 * checkpoint.MaxBlockBytes
	_, err := r.store.Disks()[0].WriteAt([]byte{0}, rotten)
	if _, failed := r.store.RefreshTracking(t.Context(), time.Now()); err != nil || failed != nil {
		t.Fatal(err, failed)
	}
	if _, err := storetest.Untracked(r.store.Disks()[0].Name()).WriteAt([]byte{1}, rotten); err != nil {
		t.Fatal(err)
	}
	sums(49) // of an epoch that is over
	write(52)
	sums(52)
	m := expect[*checkpoint.BlocksLost](p)
	if !m.Differs || len(m.Ranges) != 1 || m.Ranges[0].Offset != rotten {
		t.Errorf("%+v", m)
	}
	if err := p.w.Write(&checkpoint.BlockSums{Epoch: 52, Disk: 1, Ranges: []checkpoint.BlockSum{checkpoint.SumBlocks(0, disk[:512])}}); err != nil {
		t.Fatal(err)
	}
	for m := range p.messages { // the stream ends: there is no such disk
		if m, again := m.(*checkpoint.BlocksLost); again {
			t.Errorf("asked for once more: %+v", m)
		}
	}
}
