package consensus

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/pki"
)

// A rolled-back log that can't be moved aside (for example, because it is a file system of its own) ends the daemon
// with instructions. An error that wraps ErrReverted would make it restart in a loop.
func TestARevertedLogThatStays(t *testing.T) {
	dir := filepath.Join(t.TempDir(), strings.Repeat("r", 250)) // no name is longer than 255
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	n := &Node{o: Options{Dir: dir}, log: zap.NewNop()}
	_, err := n.resetLog(fmt.Errorf("%w: it ends with entry 3", ErrReverted))
	if err == nil || errors.Is(err, ErrReverted) || !strings.Contains(err.Error(), "move the contents of "+dir) {
		t.Error(err)
	}
}

// A voter that was rolled back reports less than before. That does not change what is remembered, even after a restart.
func TestKnownPeerCommitsStay(t *testing.T) {
	dir := t.TempDir()
	h, err := openPeerCommits(dir)
	if err != nil {
		t.Fatal(err)
	}
	h.record("w", 10)
	h.record("w", 3)
	if err := h.save([]raft.Server{{ID: "w"}}, time.Now()); err != nil {
		t.Fatal(err)
	}
	again, err := openPeerCommits(dir)
	if err != nil || h.get("w") != 10 || again.get("w") != 10 {
		t.Errorf("it had got to entry 10; remembered: %d, after a restart %d, %v", h.get("w"), again.get("w"), err)
	}
}

// A disk that hangs keeps no member from an answer.
func TestPeerCommitsOnAHungDisk(t *testing.T) {
	h, err := openPeerCommits(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	h.saving.Lock() // as a write does that does not end
	kept := make(chan error, 1)
	go func() { kept <- h.saveOwn("w", 10) }()
	for h.get("w") != 10 { // or the test's time is over
		time.Sleep(time.Millisecond)
	}
	h.record("b", 7)
	h.saving.Unlock()
	if err := <-kept; err != nil {
		t.Error(err)
	}
}

// Where a snapshot has brought a voter, its log may have no entries, or old ones. It has not gone back in time for that.
func TestASnapshotCountsAsLog(t *testing.T) {
	dir := t.TempDir()
	f, err := openFiles(dir, pki.RoleWitness, "w", zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	defer f.store.Close()
	if err := f.store.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogNoop}); err != nil {
		t.Fatal(err)
	}
	state, err := newFSM().Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	_, trans := raft.NewInmemTransport("")
	sink, err := f.snaps.Create(1, 10, 2, raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(f.id), Address: "w"}}}, 1, trans)
	if err == nil {
		err = state.Persist(sink)
	}
	if err != nil {
		t.Fatal(err)
	}
	n := &Node{o: Options{Dir: dir, Timeouts: timeouts()}, log: zap.NewNop()}
	for _, committed := range []uint64{10, 11} {
		h, err := openPeerCommits(dir)
		if err == nil {
			err = h.saveOwn(f.id, committed)
		}
		if err != nil {
			t.Fatal(err)
		}
		if was, err := n.checkReverted(f); err != nil || errors.Is(was, ErrReverted) != (committed > 10) {
			t.Errorf("its snapshot is of entry 10, and entry %d was committed here: %v, %v", committed, was, err)
		}
	}
}
