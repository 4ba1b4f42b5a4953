package initialsync

import (
	"testing"

	"github.com/pollux-ha/pollux/checkpoint"
)

const region = 64 << 10

// disk has 16 chunks that hold zeros.
type disk struct{}

func (disk) ReadAt(p []byte, _ int64) (int, error) { clear(p); return len(p), nil }
func (disk) Size() int64                           { return 16 * region }

// record reports that one region of the disk was written: the third.
type record struct{}

func (record) Since(id checkpoint.BaseID) *checkpoint.DiskChanges {
	return &checkpoint.DiskChanges{Base: id, RegionBytes: region, Disks: [][]uint64{{1 << 3}}}
}
func (record) Sync() error { return nil }

// A replica may pass over what neither host has written, and over nothing else.
func TestNothingWrittenIsPassedOver(t *testing.T) {
	f, _ := newTest(t, 256, disk{})
	f.cfg.Record = record{}
	if f.Answer() != nil {
		t.Error("an unsolicited answer")
	}
	if !f.Base(checkpoint.BaseID{1}) || f.Base(checkpoint.BaseID{2}) {
		t.Error("the first base counts, and no other")
	}
	if m := f.Answer(); m == nil || m.Base != (checkpoint.BaseID{1}) {
		t.Fatalf("the replica is sent %+v", m)
	}
	if err := f.Digests(&checkpoint.DiskDigests{ChunkBytes: region, First: 3}); err != nil {
		t.Errorf("up to what was written: %v", err)
	}
	for _, first := range []uint64{4, 16, 17, 1 << 60} {
		if err := f.Digests(&checkpoint.DiskDigests{ChunkBytes: region, First: first, Last: true}); err == nil {
			t.Errorf("passes over what was written, up to chunk %d", first)
		}
	}
}
