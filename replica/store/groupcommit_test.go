package store

import (
	"strconv"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/journal"
)

type countedJournal struct {
	journal.File
	syncs int
}

func (j *countedJournal) Sync() error {
	j.syncs++
	return j.File.Sync()
}

// Readers between epochs see the disk as of their place, and cost no fsync.
func TestReadersDoNotSplitAGroupCommit(t *testing.T) {
	cfg, j := config(t.TempDir()), &countedJournal{}
	cfg.WrapJournal = func(f journal.File) journal.File { j.File = f; return j }
	s := open(t, cfg)
	busy, release := make(chan struct{}), make(chan struct{})
	s.w.submit(func() error { j.syncs = 0; close(busy); <-release; return nil })
	<-busy
	var samplers []func() ([]byte, error)
	for e := range 10 {
		commit(t, s, raftstate.Epoch(e+1), false, 0, strconv.Itoa(e))
		samplers = append(samplers, s.ReadCommitted(0, 0, 1))
		s.Applied()
		s.Compare(0, nil)
		newView(t, s, 1<<20, 0).Begin()
	}
	close(release)
	for e, sampler := range samplers {
		if data, err := sampler(); err != nil || string(data) != strconv.Itoa(e) {
			t.Errorf("reader %d sees %q, %v", e, data, err)
		}
	}
	if j.syncs != 1 || s.Durable() != 10 || s.Lag() != 0 {
		t.Errorf("%d fsyncs, epoch %d is durable, lag %v; want 1, 10, 0", j.syncs, s.Durable(), s.Lag())
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}
