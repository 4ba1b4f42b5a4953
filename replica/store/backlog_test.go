package store

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing/degradation"
	"github.com/pollux-ha/pollux/replica/writeintent"
)

func must(t *testing.T, err error) {
	if t.Helper(); err != nil {
		t.Fatal(err)
	}
}

type countedRecord struct {
	writeintent.File
	syncs int
}

func (r *countedRecord) Sync() error { r.syncs++; return nil }

func TestScatteredWritesShareAnFsync(t *testing.T) {
	cfg := config(t.TempDir())
	cfg.Disks[0].Size = 1 << 40
	s := open(t, cfg)
	file := &countedRecord{File: s.rfile}
	s.record = writeintent.Open(file, writeintent.Config{Sizes: sizesOf(s.all())})
	s.all()[0].changes = s.record
	if !s.TakeBase(checkpoint.BaseID{1}) {
		t.Fatal("no base")
	}
	busy, release := make(chan struct{}), make(chan struct{})
	s.w.submit(func() error { file.syncs = 0; close(busy); <-release; return nil })
	<-busy
	const writes = 50
	for e := range raftstate.Epoch(writes) {
		commit(t, s, e+1, false, int64(e)<<34, "x")
	}
	close(release)
	must(t, s.Flush())
	if file.syncs != 1 || s.record.Count() != writes {
		t.Errorf("%d fsyncs for %d regions; want 1 for %d", file.syncs, s.record.Count(), writes)
	}
}

// The disk takes 2 ms for each write, at once or in the next flush. The guest writes as fast as it may.
func TestBacklogIsBoundedByTime(t *testing.T) {
	for _, slow := range []degradation.Access{degradation.Write, degradation.Flush} {
		cfg := config(t.TempDir())
		synctest.Test(t, func(t *testing.T) {
			var owed time.Duration
			cfg.Intercept = func(journal bool, kind degradation.Access) error {
				if !journal && kind == degradation.Write {
					owed += 2 * time.Millisecond
				}
				if !journal && kind == slow {
					time.Sleep(owed)
					owed = 0
				}
				return nil
			}
			s := open(t, cfg)
			writes := make([]checkpoint.DiskWrite, 50)
			for i := range writes {
				writes[i] = checkpoint.DiskWrite{Offset: int64(i), Data: []byte{1}}
			}
			for e := range raftstate.Epoch(30) {
				r, err := s.Reserve(writes, false)
				must(t, err)
				s.Commit(r, 5, e+1, false)
			}
			began := time.Now()
			must(t, s.Flush())
			if took, oneEpoch := time.Since(began), 100*time.Millisecond; took > backlogTime+oneEpoch {
				t.Errorf("a failover waits %v for the disk", took)
			}
		})
	}
}
