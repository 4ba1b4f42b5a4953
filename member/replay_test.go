package member

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

// Without a quorum, a restarted daemon knows only its last Raft snapshot, which is older than the disk's last move.
func TestNoAlarmFromALogThatIsNotReplayedYet(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	for _, m := range []*machine{a, b} {
		m.stop()
		m.cfg.Storage = map[string]string{"bulk": loopdev.Tmpfs(t, 20<<20), "fast": loopdev.Tmpfs(t, 20<<20)}
		m.start()
		m.catchesUp()
	}
	s := spec()
	s.Disks[0].SizeBytes = 1 << 20
	w.make("g", s, protectedBy("a", "b"))
	w.halts("g")
	for _, m := range []*machine{a, b} { // the fake data plane makes no disk
		if err := os.WriteFile(filepath.Join(m.cfg.GuestDir("g"), "disk0.raw"), make([]byte, 1<<20), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	w.does(w.client.MoveDisk(t.Context(), "g", console.MoveDiskRequest{Storage: "bulk"}))
	b.eventually("the first use of a level causes a snapshot", func() bool {
		found, _ := filepath.Glob(filepath.Join(b.cfg.RaftDir(), "snapshots", "*[0-9]", "meta.json"))
		return len(found) > 0
	})
	w.does(w.client.MoveDisk(t.Context(), "g", console.MoveDiskRequest{Storage: "fast"}))
	b.wantVolumes("*", 0)
	for _, m := range []*machine{b, a, w} {
		m.stop()
	}

	b.cfg.Storage["spare"] = t.TempDir()
	if err := os.WriteFile(filepath.Join(b.cfg.Storage["spare"], ".pollux-storage"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	b.start()
	if g, err := b.client.Guest(t.Context(), "g"); err != nil || g.Assignment.Spec.Disks[0].Storage == "fast" {
		t.Fatalf("the snapshot must have the guest as it was before the move: %+v, %v", g, err)
	}
	// An alarm about a later fault shows that the first measurements have been evaluated.
	b.seesStorage("it is measured", "b", "fast", func(s console.Storage) bool { return s.TotalBytes > 0 })
	if err := os.RemoveAll(b.cfg.Storage["spare"]); err != nil {
		t.Fatal(err)
	}
	var all []console.Alarm
	has := func(code string) bool {
		return slices.ContainsFunc(all, func(a console.Alarm) bool { return a.Code == code })
	}
	b.eventually("the storage is checked", func() bool {
		all, _ = b.client.Alarms(t.Context())
		return has(alarms.StorageUnavailable)
	})
	if has(alarms.DiskMisplaced) {
		t.Errorf("alarms: %+v", all)
	}
}
