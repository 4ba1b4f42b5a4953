package sensors

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"go.uber.org/zap"
)

// What lies on one file system is one, with what the sparse disks there may still take; what is not there is left out.
func TestSpaceIsReportedPerFileSystem(t *testing.T) {
	dir := t.TempDir()
	disk := filepath.Join(dir, "disk0.raw")
	if err := os.WriteFile(disk, make([]byte, 8192), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(disk, 1<<30); err != nil {
		t.Fatal(err)
	}
	r := NewFileSystems(t.TempDir(), zap.NewNop())
	places := []Place{{Path: dir, Use: "state_dir"}, {Path: disk, Use: "guest ehr"}, {Path: disk, Use: "guest ehr"}, {Path: filepath.Join(dir, "none"), Use: "guest lab"}, {Path: "/dev/null", Use: "guest lab"}, {Path: "/proc", Use: "run_dir"}}
	r.poll(places, time.Minute, time.Now())
	all := r.Info()
	if len(all) != 2 || all[0].Path != dir || !slices.Equal(all[0].For, []string{"state_dir", "guest ehr"}) || all[1].Path != "/proc" {
		t.Fatalf("found %+v", all)
	}
	if f := all[0]; f.TotalBytes == 0 || f.FreeBytes > f.TotalBytes || f.PromisedBytes < 1<<30 || f.PromisedBytes > 2<<30 {
		t.Errorf("found %+v", f)
	}
}

// The disks of guests that are not running cost one query a minute. The free space on their file system is still
// current if something else writes there.
func TestSpaceOfStoppedGuests(t *testing.T) {
	dir := t.TempDir()
	disk := filepath.Join(dir, "disk0.raw")
	promise := func(size int64) {
		if err := errors.Join(os.WriteFile(disk, nil, 0o600), os.Truncate(disk, size)); err != nil {
			t.Fatal(err)
		}
	}
	r := NewFileSystems(t.TempDir(), zap.NewNop())
	begun := time.Now()
	check := func(after time.Duration, rests bool, promised uint64) {
		t.Helper()
		r.poll([]Place{{Path: disk, Use: "guest ehr", Idle: rests}, {Path: dir, Use: "state_dir"}}, time.Minute, begun.Add(after))
		if all := r.Info(); len(all) != 1 || all[0].PromisedBytes != promised {
			t.Errorf("after %v: %+v, want %d promised bytes", after, all, promised)
		}
	}
	promise(1 << 20)
	check(0, true, 1<<20)
	promise(1 << 21)
	check(idlePollInterval/2, true, 1<<20)
	check(idlePollInterval, true, 1<<21)
	promise(1 << 22)
	check(idlePollInterval+time.Second, false, 1<<22)

	old, now := pathUsage{device: 1}, pathUsage{device: 1}
	old.fs.FreeBytes, now.fs.FreeBytes = 7, 5
	places := []Place{{Path: "/a", Idle: true}, {Path: "/b"}}
	if all := mergeByDevice(places, map[Place]pathUsage{places[0]: old, places[1]: now}); len(all) != 1 || all[0].FreeBytes != 5 {
		t.Errorf("the free space is a minute old: %+v", all)
	}
}
