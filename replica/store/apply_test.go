package store

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/journal"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

func TestJournalReopensWithLittleFreeSpace(t *testing.T) {
	cfg := config(loopdev.Mount(t, "xfs", 400<<20))
	cfg.JournalBytes = 256 << 20
	if err := open(t, cfg).Close(); err != nil {
		t.Fatal(err)
	}
	open(t, cfg)
}

// Direct and buffered writes overlap at random. The disk and the journal both end up as if they had been made in order.
func TestParallelWritesKeepTheirOrder(t *testing.T) {
	const size = 8 << 20
	cfg := config(loopdev.MountDevice(t, loopdev.New(t, 400<<20, 4096), "xfs"))
	cfg.JournalBytes, cfg.Disks[0].Size = 128<<20, size
	s, random, want := open(t, cfg), rand.New(rand.NewPCG(1, 2)), make([]byte, size)
	parallel := 0
	for epoch := range raftstate.Epoch(16) {
		writes := make([]checkpoint.DiskWrite, 1+epoch%2*20)
		for i := range writes {
			n := []int{512, directMinBytes, directMinBytes, 2 * directMinBytes}[random.IntN(4)]
			writes[i] = checkpoint.DiskWrite{Offset: random.Int64N(size/2/page) * page, Data: bytes.Repeat([]byte{byte(random.Int())}, n)}
			copy(want[writes[i].Offset:], writes[i].Data)
		}
		parallel = max(parallel, independent(s.w.disks, writes))
		r, err := s.Reserve(writes, false)
		if err != nil {
			t.Fatal(err)
		}
		s.Commit(r, 1, epoch+1, false)
	}
	got := make([]byte, size)
	if err := s.w.do(func() error { _, err := s.Disks()[0].ReadAt(got, 0); return err }); err != nil || !bytes.Equal(got, want) || parallel < 2 {
		t.Fatalf("the disk differs, with up to %d parallel writes: %v", parallel, err)
	}
	clear(got)
	_, err := journal.Open(s.jfile, cfg.JournalBytes, func(e journal.Epoch) error {
		for _, w := range e.Writes {
			copy(got[w.Offset:], w.Data)
		}
		return nil
	})
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("the journal differs: %v", err)
	}
}
