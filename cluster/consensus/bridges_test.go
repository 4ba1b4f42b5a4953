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

// If a snapshot can't be read, the Raft library uses the previous one. An older version would start from that and apply
// half of what follows. So no snapshot remains from before the log had entries which that version does not understand,
// even after a power loss in between.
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

// isOfLevel reports whether a snapshot requires the given level or a later one.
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
