package lockstep

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/storage/blockfile"
)

// fakeRecord is a record of changes with regions of one chunk, of one disk.
type fakeRecord struct {
	sync          func() error // nil: nothing is to be done
	mu            sync.Mutex
	base, next    checkpoint.BaseID
	marked, fresh map[int64]bool
	begun         int
}

const fakeRegion = 64 << 10

func (r *fakeRecord) Since(id checkpoint.BaseID) *checkpoint.DiskChanges {
	r.mu.Lock()
	defer r.mu.Unlock()
	if id != r.base || id.IsZero() {
		return &checkpoint.DiskChanges{Why: "another base"}
	}
	m := &checkpoint.DiskChanges{Base: id, RegionBytes: fakeRegion, Disks: [][]uint64{{0}}}
	for region := range r.marked {
		m.Disks[0][0] |= 1 << region
	}
	return m
}

func (r *fakeRecord) Count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.marked)
}

func (r *fakeRecord) Begin(id checkpoint.BaseID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.next, r.fresh = id, map[int64]bool{}
	r.begun++
	return true
}

func (r *fakeRecord) Mark(_ int, offset, n int64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for at := offset / fakeRegion; at*fakeRegion < offset+n; at++ {
		r.marked[at] = true
		if r.fresh != nil {
			r.fresh[at] = true
		}
	}
	return nil
}

func (r *fakeRecord) Sync() error {
	if r.sync == nil {
		return nil
	}
	return r.sync()
}

func (r *fakeRecord) Commit(id checkpoint.BaseID) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.base, r.marked, r.fresh = id, maps.Clone(r.fresh), nil
	return nil
}

// digests reports the contents of the disks to the primary. With a record, it first names the record's base, and
// receives what the primary's record has.
func (r *fakeReplica) digests(w *fakeWriter, answer <-chan *checkpoint.DiskChanges, stop <-chan struct{}) {
	var there *checkpoint.DiskChanges
	if r.record != nil {
		if w.Write(&checkpoint.DiskBase{Base: r.record.base}) != nil {
			return
		}
		select {
		case there = <-answer:
		case <-stop:
			return
		}
	}
	for i, d := range r.disks {
		var err error
		if there != nil && !there.Base.IsZero() {
			err = r.recorded(i, d, there, w)
		} else {
			err = r.all(i, d, w)
		}
		if err != nil {
			return
		}
	}
}

// all sends digests of a whole disk.
func (r *fakeReplica) all(disk int, d *fakeDisk, w *fakeWriter) error {
	m := &checkpoint.DiskDigests{Disk: uint8(disk), ChunkBytes: fakeRegion, Last: true}
	r.mu.Lock()
	for off := 0; off < len(d.data); off += fakeRegion {
		if off+fakeRegion <= len(d.data) && len(m.Digests) == 0 && blockfile.IsZero(d.data[off:off+fakeRegion]) {
			m.Zeros++
			continue
		}
		m.Digests = append(m.Digests, xxh3.Hash128(d.data[off:min(off+fakeRegion, len(d.data))]).Bytes())
	}
	r.mu.Unlock()
	return w.Write(m)
}

// recorded sends digests of what either side has changed.
func (r *fakeReplica) recorded(disk int, d *fakeDisk, there *checkpoint.DiskChanges, w *fakeWriter) error {
	chunks := uint64(len(d.data) / fakeRegion)
	for c := range chunks {
		if !there.Has(disk, int64(c)) && !r.record.marked[int64(c)] {
			continue
		}
		m := &checkpoint.DiskDigests{Disk: uint8(disk), ChunkBytes: fakeRegion, First: c}
		r.get(func() {
			r.digested++
			m.Digests = append(m.Digests, xxh3.Hash128(d.data[c*fakeRegion:(c+1)*fakeRegion]).Bytes())
		})
		if err := w.Write(m); err != nil {
			return err
		}
	}
	return w.Write(&checkpoint.DiskDigests{Disk: uint8(disk), ChunkBytes: fakeRegion, First: chunks, Last: true})
}

// newRecorded returns a bench whose two disk copies are the same except for chunk 3, which the primary has written, and
// 9, which the replica has. Both records reflect that.
func newRecorded(t *testing.T) (*bench, *fakeRecord) {
	b := newBench(t, 16*fakeRegion)
	copy(b.r.disks[0].data, b.m.disks[0].data)
	b.m.disks[0].data[3*fakeRegion+5]++
	b.r.disks[0].data[9*fakeRegion+7]++
	here := &fakeRecord{base: checkpoint.BaseID{1}, marked: map[int64]bool{3: true, 4: true}}
	b.r.record = &fakeRecord{base: checkpoint.BaseID{1}, marked: map[int64]bool{9: true}}
	b.e.cfg.Record = here
	return b, here
}

func TestSyncByRecord(t *testing.T) {
	for _, c := range []struct {
		theirs   checkpoint.BaseID
		wantText string
		digested int
	}{
		{checkpoint.BaseID{1}, "by record", 3},
		{checkpoint.BaseID{2}, "another base", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, _ := newRecorded(t)
			defer b.close()
			b.r.record.base = c.theirs
			b.protect()
			b.same()
			if got := b.status().Filled; !strings.Contains(got, c.wantText) || b.r.digested != c.digested {
				t.Errorf("synced %s; %d digests, want %q and %d", got, b.r.digested, c.wantText, c.digested)
			}
		})
	}
}

// Holes of a disk are believed once it has been made durable: it is not compared before.
func TestDisksAreDurableBeforeTheyAreCompared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, here := newRecorded(t)
		defer b.close()
		durable := false
		here.sync = func() error {
			time.Sleep(2 * time.Second) // of the bubble's time: the disk is slow, and nothing waits for it
			if b.status().Mode == "protected" {
				t.Error("the guest is protected already")
			}
			durable = true
			return nil
		}
		b.protect()
		if !durable {
			t.Error("the disks have not been made durable")
		}
	})
}

func TestNewBase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, here := newRecorded(t)
		defer b.close()
		b.m.flight = []checkpoint.DiskWrite{{Offset: 6 * fakeRegion, Data: []byte("lands, and is reported later")}}
		b.protect()
		captured := b.status().EpochCaptured
		b.until("a base is named", func() bool { b.r.mu.Lock(); defer b.r.mu.Unlock(); return len(b.r.named) > 0 })
		b.until("its epoch is there", func() bool { return b.status().EpochAcked >= b.r.named[0].Epoch })
		if n := b.r.named[0]; n.Epoch <= captured {
			t.Errorf("the base is for epoch %d, %d had been captured before", n.Epoch, captured)
		}
		if got := here.Since(checkpoint.BaseID{1}); got.Base.IsZero() {
			t.Error("the old base was given up before the replica had the new one")
		}
		// The replica's reply is lost with the stream, so the same base is named again.
		b.r.cut()
		b.until("the base is named again", func() bool { b.r.mu.Lock(); defer b.r.mu.Unlock(); return len(b.r.named) > 1 })
		if b.r.named[1] != b.r.named[0] || here.begun != 1 {
			t.Errorf("first %v, then %v", b.r.named[0], b.r.named[1])
		}
		b.m.writeDisk(0, 8*fakeRegion, bytes.Repeat([]byte{1}, 512)) // a fake disk does not mark
		if err := b.r.w.Write(&checkpoint.DiskBase{Base: b.r.named[0].Base}); err != nil {
			t.Fatal(err)
		}
		b.until("the base is this host's too", func() bool { return !here.Since(b.r.named[0].Base).Base.IsZero() })
		if !maps.Equal(here.marked, map[int64]bool{6: true}) {
			t.Errorf("regions written since the new base: %v", here.marked)
		}
	})
}

// Each base is for an epoch that brings all that was written before it was begun: the replica may die before it has that epoch.
func TestEachBaseHasAnEpochOfItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, here := newRecorded(t)
		defer b.close()
		b.protect()
		for n := range 3 {
			captured := b.status().EpochCaptured
			if n > 0 {
				time.Sleep(maxBaseAge - time.Second)
			}
			b.until("a base is named", func() bool { b.r.mu.Lock(); defer b.r.mu.Unlock(); return len(b.r.named) > n })
			var named checkpoint.DiskBase
			b.r.get(func() { named = b.r.named[n] })
			if named.Epoch <= captured {
				t.Fatalf("base %d is for epoch %d, %d had been captured before", n, named.Epoch, captured)
			}
			b.until("its epoch is there", func() bool { return b.status().EpochAcked >= named.Epoch })
			if err := b.r.w.Write(&checkpoint.DiskBase{Base: named.Base}); err != nil {
				t.Fatal(err)
			}
			b.until("the base is this host's too", func() bool { return !here.Since(named.Base).Base.IsZero() })
			for region := range int64(minBaseRegions) {
				_ = here.Mark(0, region*fakeRegion, 1)
			}
		}
	})
}

// A sync stalls at chunk 3. It saves its progress if the replica can, and a complete base follows it although the last one is recent.
func TestBasesDuringAndAfterASync(t *testing.T) {
	for _, supported := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			b, here := newRecorded(t)
			defer b.close()
			b.m.slowDisk = make(chan struct{})
			b.begin()
			b.e.SetPeer(ipc.Peer{ProcessID: processB, Queries: supported, Address: "b:1"})
			time.Sleep(3 * firstPartialDelay)
			var partial []checkpoint.PartialBase
			b.r.get(func() { partial = b.r.partial })
			if (len(partial) == 1) != supported {
				t.Errorf("supported %v, partial bases %v", supported, partial)
			}
			for _, p := range partial {
				if !slices.Equal(p.Synced, []int64{3 * fakeRegion}) || b.status().EpochAcked < p.Epoch {
					t.Errorf("%+v, epoch %d is acknowledged", p, b.status().EpochAcked)
				}
				// The confirmation is lost with the stream.
				b.r.get(func() { b.r.record = &fakeRecord{base: p.Base, marked: map[int64]bool{3: true, 9: true}} })
				b.r.cut()
				b.until("the base is this host's too", func() bool { return !here.Since(p.Base).Base.IsZero() })
			}
			close(b.m.slowDisk)
			b.untilMode("protected")
			b.same()
			b.until("a complete base", func() bool { b.r.mu.Lock(); defer b.r.mu.Unlock(); return len(b.r.named) > 0 })
		})
	}
}
