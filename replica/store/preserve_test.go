package store

import (
	"errors"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/storage/cbt"
)

func TestAbortedBackupFreesItsSpaceWhileTheTargetHangs(t *testing.T) {
	const blocks = memorySlots + 1
	x, reason := newTracked(t, blocks), errors.New("out of space")
	_, err := x.try(BackupOptions{After: func() error {
		x.must(x.disk().Zero(0, blocks*cbt.BlockBytes, true))
		view := x.disk().activeViews()[0]
		file := view.saved.files[inFile]
		_, err := file.Stat()
		x.must(err)
		view.view.Abort(reason)
		for began := time.Now(); err == nil; _, err = file.Stat() {
			if time.Sleep(time.Millisecond); time.Since(began) > time.Minute {
				t.Fatal("the temporary file is still open")
			}
		}
		return nil
	}})
	if !errors.Is(err, reason) {
		t.Error(err)
	}
}

// An fstrim comes as many requests, each of which is saved quickly.
func TestDiscardsDuringABackupDoNotStallTheJournal(t *testing.T) {
	for journalFull, want := range map[bool]error{false: nil, true: errDiscardStall} {
		x := newTracked(t, pauseBlocks)
		var discards []checkpoint.DiskWrite
		for block := range int64(pauseBlocks) {
			discards = append(discards, checkpoint.DiskWrite{Offset: block * cbt.BlockBytes, Zeros: cbt.BlockBytes, Unmap: true})
		}
		w := x.s.w
		trim := func() error {
			commit(t, x.s, 1, false, 5, "a later epoch")
			w.interleave, w.stalled = true, discardStall
			w.reserveWaits.Store(journalFull)
			if w.preserveAll(discards); !journalFull && x.s.Durable() != 1 {
				t.Error("the later epoch has waited for all discards")
			}
			w.drain()
			return nil
		}
		if _, err := x.try(BackupOptions{After: func() error { return w.do(trim) }}); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

// A replica that is cut off asks for a failover, in vain.
func TestBackupSurvivesARefusedFailover(t *testing.T) {
	x := newTracked(t, 2)
	_, err := x.try(BackupOptions{After: func() error {
		x.s.promoting.Store(new(time.Now().Add(-2 * failoverGrace)))
		commit(t, x.s, 1, false, 5, "replication continues")
		return x.s.Applied()()
	}})
	x.must(err)
}
