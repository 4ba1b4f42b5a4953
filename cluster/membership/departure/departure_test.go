package departure

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

func TestLosses(t *testing.T) {
	day := func(n int) time.Time { return time.Date(2026, 12, n, 0, 0, 0, 0, time.UTC) }
	backup := func(dir string, n int, hosts ...string) restorepoint.Point {
		return restorepoint.Point{Kind: restorepoint.Backup, Guest: "g", Directory: dir, Hosts: hosts, Capture: restorepoint.Capture{Time: day(n)}}
	}
	damaged, snapshot := backup("/damaged", 1, "b"), backup("/state", 3, "b")
	damaged.Damage, snapshot.Kind, snapshot.Name = "bad checksum", restorepoint.Snapshot, "listed"
	catalog := []restorepoint.Point{backup("/local", 2, "b"), backup("/local", 1, "b", "revoked"), backup("/shared", 1, "a", "b"), backup("/other", 1, "a"), damaged, snapshot}
	reported := []hostinfo.Snapshot{{Guest: "g", Name: "listed", Time: day(3)}, {Guest: "g", Name: "new", Time: day(4)}}
	want := []string{
		"guest g: backup directory /local (2 restore points up to 2026-12-02 00:00:00 UTC), stored only on b",
		"guest g: snapshot listed (2026-12-03 00:00:00 UTC), stored only on b",
		"guest g: snapshot new (2026-12-04 00:00:00 UTC), stored only on b",
	}
	if got := Losses("b", catalog, reported, func(h string) bool { return h != "revoked" }); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestScheduledSnapshotsTakeOneLine(t *testing.T) {
	var points []restorepoint.Point
	for i := range 288 {
		points = append(points, restorepoint.Point{Guest: "g", Name: fmt.Sprint("planned-", i), Reflink: true, Hosts: []string{"a"}})
	}
	lines := Losses("a", points, []hostinfo.Snapshot{{Guest: "g", Name: "planned-287", Reflink: true}}, func(string) bool { return true })
	if len(lines) != 1 || !strings.Contains(lines[0], "288 restore points") {
		t.Error(lines)
	}
}
