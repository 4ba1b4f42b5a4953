package member

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/storage/volume"
)

func storageDirectory(t *testing.T) string {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, volume.Marker), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

func (m *machine) seesStorageAlarm(code string) {
	m.t.Helper()
	m.eventually("alarm "+code, func() bool {
		s, err := m.client.Alarms(m.t.Context())
		return err == nil && slices.ContainsFunc(s, func(a console.Alarm) bool { return a.Code == code })
	})
}

func TestUnownedVolumesArePurged(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	ctx, c, dir := t.Context(), w.client, storageDirectory(t)
	stray := func(guest string) string {
		path := filepath.Join(dir, volume.Guests, guest, "disk0.0123456789abcdef.raw")
		os.MkdirAll(filepath.Dir(path), 0o700)
		os.WriteFile(path, []byte("data"), 0o600)
		return path
	}
	purge := func(confirm string, files ...string) error {
		return second(c.PurgeStorage(ctx, "a", console.PurgeStorageRequest{Storage: "bulk", Files: files, Confirm: confirm}))
	}
	old, last := stray("old"), stray("g")
	a.restartWithBulk(dir)
	w.seesStorage("both are listed", "a", "bulk", func(s console.Storage) bool { return s.Unowned.Count == 2 && len(s.Unowned.Volumes) == 2 })
	w.seesStorageAlarm(alarms.VolumesUnowned)

	b.restartWithBulk(dir)
	a.seesStorage("a shared directory is refused", "b", "bulk", func(s console.Storage) bool { return strings.Contains(s.Problem, "belongs to host a") })
	shared := spec()
	shared.Disks[0].Storage = "bulk"
	if g, err := c.Create(ctx, console.CreateRequest{Name: "g", Spec: shared}); err != nil || !strings.Contains(fmt.Sprint(g.Warnings), "must not share") {
		t.Fatalf("a guest on it: %+v, %v", g, err)
	}
	requireError(t, "shared", purge("a"), console.CodeRefused, "host b has the same directory")
	b.restartWithBulk(storageDirectory(t))
	a.seesStorage("b has its own", "b", "bulk", func(s console.Storage) bool { return s.Problem == "" })

	a.catchesUp()
	requireError(t, "a stopped guest's", purge("a"), console.CodeRefused, "may be the last copy")
	shared.Hosts, shared.Disks[0].Storage = []string{"b"}, ""
	w.make("solo", shared, func(g *console.Guest) bool { return g.State == "solo" })
	onlyOther := stray("solo")
	if _, err := c.PurgeStorage(ctx, "a", console.PurgeStorageRequest{Storage: "bulk", Files: []string{onlyOther}, DryRun: true}); err != nil {
		t.Errorf("while its guest runs: %v", err)
	}
	b.stop()
	requireError(t, "while a host is down", purge("a", old), console.CodeRefused, "host b may share this directory")
	for _, path := range []string{old, onlyOther} {
		os.WriteFile(path+volume.GenerationSuffix, fmt.Appendf(nil, "%-512s", `{"host":"a"}`), 0o600)
	}
	requireError(t, "while its guest's host is down", purge("a", onlyOther), console.CodeRefused, "may be the last copy")
	requireError(t, "another file", purge("a", "/etc/passwd"), console.CodeRefused, "not an unowned volume")
	requireError(t, "unconfirmed", purge("", old), console.CodeNeedsConfirmation)
	hold := func(err error) {
		if a.catchesUp(); err != nil {
			t.Fatal(err)
		}
	}
	hold(second(c.PlaceHold(ctx, console.HoldRequest{All: true, Reason: "case 12"})))
	requireError(t, "under a hold", purge("a", old), console.CodeRefused, "hold")
	if second(os.Stat(old)) != nil || second(os.Stat(last)) != nil {
		t.Fatal("a refused purge has deleted a volume")
	}
}

func TestAStorageIsGivenUp(t *testing.T) {
	t.Parallel()
	s, dir := newLoneSite(t, "a"), storageDirectory(t)
	ctx, guest := t.Context(), spec()
	s.restartWithBulk(dir)
	guest.Hosts, guest.Disks[0].Storage = []string{"a"}, "bulk"
	s.ok(s.client.Create(ctx, console.CreateRequest{Name: "g", Spec: guest}))
	s.does(s.client.Snapshot(ctx, "g", console.SnapshotRequest{Snapshot: "one"}))
	listedAs := func(want restorepoint.Status) {
		t.Helper()
		s.eventually("the snapshot is "+string(want), func() bool {
			l, err := s.client.RestorePoints(ctx, "g")
			return err == nil && len(l.Points) == 1 && l.Points[0].Status == want
		})
	}
	forget := func() (*console.StorageChange, error) {
		return s.client.ForgetStorage(ctx, "a", console.ForgetStorageRequest{Storage: "bulk", Confirm: "a"})
	}
	requireError(t, "while it works", second(forget()), console.CodeRefused, "is available")

	files := filepath.Join(dir, volume.Snapshots)
	s.ok(nil, os.Rename(files, files+".away")) // as on a new drive
	s.restartWithBulk(dir)
	listedAs(restorepoint.Missing)
	s.ok(nil, os.Rename(files+".away", files))
	s.restartWithBulk(dir)
	listedAs(restorepoint.Good)

	s.ok(nil, os.Rename(dir, dir+".away"))
	listedAs(restorepoint.Unavailable)
	s.seesStorageAlarm(alarms.StorageUnavailable)
	if c, err := forget(); err != nil || !slices.Equal(c.Guests, []string{"g"}) {
		t.Fatalf("%+v, %v", c, err)
	}
	listedAs(restorepoint.Missing)
	s.does(s.client.MoveDisk(ctx, "g", console.MoveDiskRequest{Storage: raftstate.DefaultStorage}))
	s.ok(s.client.DeleteSnapshot(ctx, "g", console.DeleteSnapshotRequest{Snapshot: "one"}))

	// The drive returns after all, with the files of the snapshot.
	s.ok(nil, os.Rename(dir+".away", dir))
	s.seesStorageAlarm(alarms.VolumesUnowned)
	s.ok(s.client.PurgeStorage(ctx, "a", console.PurgeStorageRequest{Storage: "bulk", Confirm: "a"}))
	s.wantVolumes("*", 0)
	s.seesStorage("none is listed", "a", "bulk", func(s console.Storage) bool { return s.Problem == "" && s.Unowned.Count == 0 })
}
