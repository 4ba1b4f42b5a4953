package consensus

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Where a snapshot can't be read Raft's library takes the one before. An earlier program would start from that, and apply half of what
// follows: so none is left from before the log had what that program does not understand, not even after a loss of power in between.
func TestNoWayBackBehindALevel(t *testing.T) {
	a := founder(t, newNetwork(), "a")
	a.must(create("c1"))
	if err := a.node.raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	dir, backup := filepath.Join(a.dir, "raft", "snapshots"), filepath.Join(t.TempDir(), "snapshots")
	if err := os.CopyFS(backup, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(filepath.Join(backup, "permTest")); err != nil { // see reserveInode
		t.Fatal(err)
	}
	only := func() bool {
		list, err := a.node.snaps.List()
		if err != nil {
			t.Fatal(err)
		}
		return len(list) == 1 && isOfLevel(t, a.node.snaps, list[0], 2)
	}
	a.must(raftstate.Command{Kind: raftstate.SetPanic, ID: "p1", OnPanic: raftstate.PanicKeep})
	eventually(t, "the only snapshot is of level 2", only)
	a.stop()
	if err := os.CopyFS(dir, os.DirFS(backup)); err != nil {
		t.Fatal(err)
	}
	a.start()
	eventually(t, "so it is after a restart", only)
}

// isOfLevel says whether a snapshot is for programs of a level and later ones only.
func isOfLevel(t *testing.T, s snapshots, m *raft.SnapshotMeta, level int) bool {
	t.Helper()
	_, r, err := s.Open(m.ID)
	if err != nil {
		return false // it is just being removed
	}
	defer r.Close()
	b, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	f := newFSM()
	if err := f.Restore(io.NopCloser(bytes.NewReader(b))); err != nil {
		t.Fatal(err)
	}
	return f.membership.Floor == level
}
