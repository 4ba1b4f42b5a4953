package member

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/storage/volume"
)

func TestStorageIsMountedLateAtAnotherPath(t *testing.T) {
	t.Parallel()
	s, before, after := newLoneSite(t, "a"), t.TempDir(), t.TempDir()+"/bulk"
	ctx := t.Context()
	s.ok(nil, os.WriteFile(filepath.Join(before, volume.Marker), nil, 0o600))
	s.restartWithBulk(before)
	guest := spec()
	guest.Hosts, guest.Disks[0].Storage = []string{"a"}, "bulk"
	s.ok(s.client.Create(ctx, console.CreateRequest{Name: "g", Spec: guest}))
	s.does(s.client.Snapshot(ctx, "g", console.SnapshotRequest{Snapshot: "one"}))

	s.ok(nil, os.Rename(before, after+".away"))
	s.restartWithBulk(after)
	s.eventually("the storage is missed", func() bool {
		all, _ := s.client.Storage(ctx)
		return len(all) == 2 && all[1].Problem != ""
	})
	deleted := func() bool {
		return second(s.client.DeleteSnapshot(ctx, "g", console.DeleteSnapshotRequest{Snapshot: "one"})) == nil
	}
	if deleted() {
		t.Fatal("the snapshot was deleted without its storage")
	}
	s.ok(nil, os.Rename(after+".away", after))
	s.eventually("the snapshot can be deleted", deleted)
	s.eventually("its volume is gone", func() bool {
		files, _ := filepath.Glob(after + "/*/*/*")
		return len(files) == 0
	})
}
