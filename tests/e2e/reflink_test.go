package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/loopdev"
	"github.com/pollux-ha/pollux/tools/demo"
)

// A day of five-minute snapshots of a guest with a 64 TiB disk, on XFS.
func TestADayOfSnapshots(t *testing.T) {
	if !session(t) {
		return
	}
	s := &sleeper{t: t, stage: newStageWith(t, demo.Options{Dir: loopdev.Mount(t, "xfs", 8<<30), Silence: 2 * time.Second})}
	check := func(errs ...error) {
		if t.Helper(); errors.Join(errs...) != nil {
			t.Fatal(errs)
		}
	}
	client := s.stage.Node("w").Client()
	s.name = s.protected().Name
	s.must("", "stop", "--force", "--yes")
	s.must("", "set", "--add-disk", "size=64T")
	s.must("", "start")
	s.protected()
	s.conn = connect(t, s.stage)
	s.learn("yesterday")
	s.busy()
	s.snapshot(true, "each kept for 1d", "schedule", "--when", "every 5m", "--keep", "1d")
	n := s.await("it had a snapshot", func(g *console.Guest) bool { return len(g.Snapshots) > 0 && !g.SnapshotSchedule.Last.IsZero() }).Snapshots[0]
	s.snapshot(true, "", "schedule", "--when", "every 366d", "--keep", "1d")
	s.learn("today")
	s.ask("LEDGER.SYNC", "0")

	t.Log("its host finds 300 older ones, of which 12 have expired")
	host := s.stage.Node(n.Host)
	check(host.KillDaemon(t.Context()))
	snapshotDir := filepath.Join(host.Config.StateDir, "snapshots", fmt.Sprint(s.name, ".", n.Created))
	manifest, err := os.ReadFile(filepath.Join(snapshotDir, n.Name, "reflink.json"))
	check(err)
	for i := range 300 {
		old := n
		if old.Name, old.Time = fmt.Sprint("old-", i), n.Time.Add(time.Duration(i-300)*5*time.Minute); i < 12 {
			old.Expires = n.Time
		}
		note, err := json.Marshal(old)
		dir := filepath.Join(snapshotDir, old.Name)
		check(err, exec.Command("cp", "-a", "--reflink", filepath.Join(snapshotDir, n.Name), dir).Run(), os.WriteFile(dir+"/snapshot.json", note, 0o600))
		// Retention takes the age from the manifest.
		backdated := strings.Replace(string(manifest), n.Time.Format(time.RFC3339Nano), old.Time.Format(time.RFC3339Nano), 1)
		check(os.WriteFile(dir+"/reflink.json", []byte(backdated), 0o600))
	}
	check(host.Start(), s.stage.AwaitVoters(t.Context()))
	s.protected()
	s.snapshot(true, "the disks are reflinked", "create", "manual", "--host", n.Host)
	g := s.await("the rest were listed and verified", func(*console.Guest) bool {
		list, err := client.Snapshots(t.Context(), s.name)
		if err != nil || len(list.Snapshots) < 290 || list.Snapshots[0].Name != "old-12" {
			return false
		}
		all, err := client.RestorePoints(t.Context(), s.name)
		return err == nil && len(all.Points) == len(list.Snapshots) &&
			!slices.ContainsFunc(all.Points, func(p console.RestorePoint) bool { return p.Verified.IsZero() || p.Status != restorepoint.Good })
	})
	if len(g.Snapshots) > 10 {
		t.Errorf("the status has %d snapshots", len(g.Snapshots))
	}
	s.await("shared blocks were counted", func(*console.Guest) bool {
		status, err := client.Status(t.Context())
		return err == nil && slices.ContainsFunc(status.Members, func(m console.Member) bool { return len(m.FileSystems) > 0 && m.FileSystems[0].SharedBytes > 0 })
	})
	has := func(want string) {
		t.Helper()
		s.protected()
		if s.conn = connect(t, s.stage); s.ask("GET", "key").Text != want {
			t.Fatalf("the guest does not have the data of %s", want)
		}
		s.must("", "stop", "--force", "--yes")
	}
	has("today")
	f, err := os.OpenFile(filepath.Join(snapshotDir, "old-13", s.name+"-disk0.raw"), os.O_WRONLY, 0)
	check(err)
	_, err = f.WriteString("damage")
	check(err, f.Close())
	s.snapshot(false, "does not match its checksum", "revert", "old-13", "--yes")
	s.snapshot(true, "", "delete", "old-13", "--yes")
	s.snapshot(true, "undo point", "revert", "old-12", "--yes", "--start")
	has("yesterday")

	t.Log("a snapshot outlives its guest")
	s.must("", "delete", "--yes")
	saved := filepath.Join(s.stage.Lab.Dir, "saved")
	aside := filepath.Join(host.Config.StateDir, "deleted", fmt.Sprintf("%s-%d.snapshots", s.name, n.Created), "manual")
	for deadline := time.Now().Add(3 * time.Minute); os.Rename(aside, saved) != nil && time.Now().Before(deadline); {
		time.Sleep(50 * time.Millisecond)
	}
	_, err = host.Command(t.Context(), "", "disk", "check", saved)
	check(err)
	s.must("is new", "restore", "--from", saved, "--start", "--yes")
	has("today")
}
