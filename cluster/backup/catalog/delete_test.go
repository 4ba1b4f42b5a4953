package catalog

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/backup/retention"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// withBackup returns a catalogue that must report no damage, and a directory with one backup of guest g.
func withBackup(t *testing.T) (*Catalog, string) {
	t.Helper()
	parent, err := os.MkdirTemp("/var/tmp", "pollux-delete") // where hosts let people write
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(parent)) })
	c, dir := newCatalog(t), parent+"/backups"
	c.OnDamage = func(_ context.Context, p restorepoint.Point) { t.Errorf("reported: %+v", p) }
	consensustest.Guest(t, c.deps.Node, "g", raftstate.Spec{Hosts: []string{"a"}, Kernel: "k", MemoryBytes: 4096, CPUs: 1})
	must(t, os.Mkdir(dir, 0o700))
	root, err := fsproxy.OpenLocal(dir)
	must(t, err)
	set, err := backupstore.Begin(root, []string{"g-disk0"})
	must(t, err)
	must(t, set.Resize(0, 512))
	_, err = set.Finish(0)
	must(t, err, set.Close())
	return c, dir
}

func TestDeletionUnlistsAFormerPath(t *testing.T) {
	c, before := withBackup(t)
	ctx, after := t.Context(), before+"-renamed"
	if c.Publish(ctx, "g", before); len(c.List("g")) != 1 {
		t.Fatalf("before the rename: %+v", c.List("g"))
	}
	must(t, os.Rename(before, after))
	must(t, c.Delete(ctx, retention.Deletion{Guest: "g", Directory: after, Explicit: true}, func() error { return os.RemoveAll(after) }))
	if c.Publish(ctx, "g", before); len(c.List("g")) > 0 {
		t.Errorf("still listed: %+v", c.List("g"))
	}
}

func TestDeletionIsNoLoss(t *testing.T) {
	c, dir := withBackup(t)
	ctx := t.Context()
	err := c.Delete(ctx, retention.Deletion{Guest: "g", Directory: dir, Explicit: true}, func() error { return os.ErrPermission })
	if left := c.List("g"); !errors.Is(err, os.ErrPermission) || len(left) != 1 || left[0].Deleting() {
		t.Fatalf("after a refused deletion: %+v, %v", left, err)
	}
	must(t, c.Delete(ctx, retention.Deletion{Guest: "g", Directory: dir, Explicit: true}, func() error {
		c.Publish(ctx, "g", dir)
		must(t, os.RemoveAll(dir))
		if c.Publish(ctx, "g", dir); len(c.List("g")) > 0 {
			t.Errorf("a scan during the deletion lists %+v", c.List("g"))
		}
		return nil
	}))
}

// A scan finds only some of a backup's indexes if a crash has interrupted their deletion, or if it runs on another host.
func TestAPartlyDeletedBackupIsNoDamage(t *testing.T) {
	c, dir := withBackup(t)
	ctx := t.Context()
	root, err := fsproxy.OpenLocal(dir)
	must(t, err)
	set, err := backupstore.Begin(root, []string{"g-disk0", "g-disk1"})
	must(t, err)
	set.Pack(0)
	must(t, set.Describe(backupstore.Description{}))
	for disk := range 2 {
		must(t, set.Take(ctx, disk, backupstore.Raw{Bytes: 512}, func(int64) {}))
	}
	must(t, set.Close())
	if c.Publish(ctx, "g", dir); len(c.List("g")) != 2 {
		t.Fatalf("before the deletion: %+v", c.List("g"))
	}
	must(t, c.Delete(ctx, retention.Deletion{Guest: "g", Directory: dir, Only: []int{2}, Explicit: true}, func() error {
		must(t, os.Remove(dir+"/g-disk0.2.index"))
		for range 2 {
			if c.Publish(ctx, "g", dir); len(c.List("g")) != 1 {
				t.Errorf("a scan during the deletion lists %+v", c.List("g"))
			}
		}
		return nil
	}))
}

func TestDeleteAsksTheGate(t *testing.T) {
	c, ctx := newCatalog(t), t.Context()
	must(t, c.Update(ctx, "g", func([]restorepoint.Point) []restorepoint.Point {
		return []restorepoint.Point{{ID: "x", Kind: restorepoint.Undo, Name: "s", Directory: "/s", Hosts: []string{"a"}}}
	}))
	d := retention.Deletion{Guest: "g", Directory: "/s", Snapshot: "s", MinAge: time.Hour}
	expect := func(reason string) {
		t.Helper()
		removed, veto := false, &retention.Veto{}
		err := c.Delete(ctx, d, func() error { removed = true; return nil })
		if errors.As(err, &veto); veto.Reason != reason || removed != (reason == "") {
			t.Fatalf("removed: %t, %v; want %q", removed, err, reason)
		}
	}
	c.deps.Config.Clock = func() time.Time { return time.Now().AddDate(10, 0, 0) }
	expect(retention.TooYoung)
	d.MinAge = time.Nanosecond
	for _, scope := range []string{"g", ""} {
		must(t, c.PlaceHold(ctx, retention.Hold{Guest: scope}))
		expect(retention.Held)
		must(t, c.ReleaseHold(ctx, scope))
	}
	first, second := c.Use("/s"), c.Use("/s")
	first()
	must(t, c.PublishUse(ctx))
	expect(retention.InUse)
	second()
	must(t, c.PlaceHold(ctx, retention.Hold{Guest: "other"}))
	expect("")
}
