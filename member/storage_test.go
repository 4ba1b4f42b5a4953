package member

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/storage/volume"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

func (m *machine) restartWithBulk(dir string) {
	m.stop()
	m.cfg.Storage = map[string]string{"bulk": dir}
	m.start()
	m.catchesUp()
}

func (m *machine) wantVolumes(area string, want int) {
	m.t.Helper()
	m.eventually(fmt.Sprintf("%s has %d files in %s", m.cfg.Name, want, area), func() bool {
		files, _ := filepath.Glob(filepath.Join(m.cfg.Storage["bulk"], area, "*", "*"))
		files = slices.DeleteFunc(files, func(file string) bool { // the stamp of an existing volume
			disk, stamp := strings.CutSuffix(file, volume.GenerationSuffix)
			return stamp && second(os.Stat(disk)) == nil
		})
		return len(files) == want
	})
}

func (m *machine) seesStorage(what, host, name string, ok func(console.Storage) bool) {
	m.t.Helper()
	m.eventually(what, func() bool {
		all, _ := m.client.Storage(m.t.Context())
		return slices.ContainsFunc(all, func(s console.Storage) bool { return s.Host == host && s.Name == name && ok(s) })
	})
}

func TestADiskMovesToNamedStorage(t *testing.T) {
	t.Parallel()
	const idBytes, stampBytes = 4096, 4096 // a page each
	bulkA, bulkB, unmounted := loopdev.Tmpfs(t, 20<<20), loopdev.Tmpfs(t, 20<<20), t.TempDir()
	a, b, w := trio(t)
	ctx, c := t.Context(), w.client
	move := func(disk int, to string) (*console.DiskJobBegun, error) {
		return c.MoveDisk(ctx, "g", console.MoveDiskRequest{Disk: disk, Storage: to})
	}
	write := func(m *machine, text string) {
		os.WriteFile(filepath.Join(m.cfg.GuestDir("g"), "disk0.raw"), append([]byte(text), make([]byte, 1<<20-len(text))...), 0o600)
	}
	a.restartWithBulk(bulkA)
	b.restartWithBulk(unmounted)
	s := spec()
	s.Disks[0].SizeBytes = 1 << 20
	w.make("g", s, protectedBy("a", "b"))
	requireError(t, "while it runs", second(move(0, "bulk")), console.CodeRefused, "stop it first")
	w.halts("g")
	write(a, "on a")
	write(b, "on b")
	w.seesStorage("the problem is listed", "b", "bulk", func(s console.Storage) bool { return strings.Contains(s.Problem, "not mounted") })
	requireError(t, "no such disk", second(move(1, "bulk")), console.CodeRefused, "no disk 1")
	requireError(t, "no such storage", second(move(0, "blk")), console.CodeRefused, "default, bulk")
	requireError(t, "a path", second(move(0, "../x")), console.CodeInvalid)
	requireError(t, "not mounted", second(move(0, "bulk")), console.CodeRefused, "b: ", "not mounted")
	if err := os.Remove(unmounted); err != nil {
		t.Error(err)
	}

	b.restartWithBulk(bulkB)
	os.WriteFile(bulkB+"/filler", make([]byte, 16<<20), 0o600)
	w.seesStorage("it is full", "b", "bulk", func(s console.Storage) bool { return s.OtherBytes == 16<<20+idBytes })
	requireError(t, "into the reserve", second(move(0, "bulk")), console.CodeRefused, "reserved for guests")
	os.Remove(bulkB + "/filler")
	w.does(move(0, "bulk"))
	requireError(t, "to where it is", second(move(0, "bulk")), console.CodeRefused, "already on storage bulk")
	for _, m := range []*machine{a, b} {
		m.diskHolds("g", "on "+m.cfg.Name)
		m.wantVolumes(volume.Guests, 1)
	}

	w.does(c.Snapshot(ctx, "g", console.SnapshotRequest{Snapshot: "one"}))
	w.seesStorage("its use is listed", "a", "bulk", func(s console.Storage) bool {
		return len(s.Guests) == 1 && s.ProvisionedBytes == 1<<20 && s.DiskBytes > 0 && s.SnapshotBytes > 0 && s.OtherBytes == idBytes+stampBytes
	})
	write(a, "later")
	w.does(c.Revert(ctx, "g", console.RestoreRequest{Snapshot: "one", Confirm: "g", NoUndo: true}))
	w.does(c.Clone(ctx, "g", console.RestoreRequest{As: "same", Hosts: []string{"a"}})) // b would get a second copy
	w.does(c.Clone(ctx, "g", console.RestoreRequest{As: "home", Storage: raftstate.DefaultStorage}))
	a.wantVolumes(volume.Guests, 2)
	w.does(move(0, raftstate.DefaultStorage))
	for _, guest := range []string{"g", "same", "home"} {
		a.diskHolds(guest, "on a")
	}
	if err := errors.Join(second(c.DeleteSnapshot(ctx, "g", console.DeleteSnapshotRequest{Snapshot: "one"})), second(c.Delete(ctx, "same", console.DeleteRequest{Confirm: "same"}))); err != nil {
		t.Fatal(err)
	}
	a.wantVolumes(volume.Deleted, 1)
	a.wantVolumes("*", 1)
	b.wantVolumes("*", 0)
	w.seesStorage("what it left is listed", "a", "bulk", func(s console.Storage) bool { return s.DeletedBytes > 0 && s.Deleted[0].Guest == "same" })
	requireError(t, "an existing guest", second(c.PurgeDeleted(ctx, "a", console.PurgeDeletedRequest{Guest: "g", Confirm: "a"})), console.CodeRefused, "no files of a deleted guest")
	succeeds(t, second(c.PurgeDeleted(ctx, "a", console.PurgeDeletedRequest{Guest: "same", Confirm: "a"})))
	a.wantVolumes("*", 0)
	if alarm := w.alarm(alarms.DiskMisplaced, "a"); alarm != nil {
		t.Errorf("after its moves: %s", alarm.Text)
	}

	b.stop()
	w.knows("b", "is down", func(m console.Member) bool { return m.State != "alive" })
	begun, err := move(0, "bulk")
	succeeds(t, err)
	if why := w.ends(begun.ID); !strings.Contains(why, "not on b") {
		t.Errorf("a move without one of the hosts ended with %q", why)
	}
	w.task("move disk", tasks.Failed)
}
