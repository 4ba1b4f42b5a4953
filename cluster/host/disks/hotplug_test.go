package disks

import (
	"os"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
	"github.com/pollux-ha/pollux/replica/diskstate"
)

var plugged = raftstate.DiskSpec{SizeBytes: 8192, Since: 5, Place: raftstate.Place{Slot: 7, Plug: 3}}

func TestWhatIsInThePlaceOfANewDisk(t *testing.T) {
	for name, c := range map[string]struct {
		data    string
		plug    uint32 // of its mark; 0: it has none
		refused string
		aside   bool
	}{
		"an empty file":             {},
		"one of an earlier attempt": {plug: 3},
		"one that was taken back":   {plug: 2},
		"a removed disk":            {data: "old", plug: 2, aside: true},
		"an image":                  {data: "new", refused: "is an image"},
		"the disk itself":           {data: "written", plug: 3, refused: "in use"},
	} {
		dir := t.TempDir()
		path := ownPath(dir, 1)
		err := os.WriteFile(path, []byte(c.data), 0o600)
		if err == nil && c.plug != 0 {
			err = diskstate.Write(path, diskstate.Marker{State: diskstate.Current, Term: 4, Plug: c.plug})
		}
		if err != nil {
			t.Fatal(err)
		}
		f, err := OpenNew(&config.Config{}, dir, 1, plugged)
		f.Close()
		is, _ := os.ReadFile(path)
		aside, _ := os.ReadFile(path + asideSuffix)
		if c.refused != "" {
			if err == nil || !strings.Contains(err.Error(), c.refused) || string(is) != c.data {
				t.Errorf("%s: %v, and it holds %q", name, err, is)
			}
		} else if m, _ := diskstate.Read(path); err != nil || string(is) != string(make([]byte, 8192)) || c.aside != (string(aside) == "old") || m.Plug == 2 {
			t.Errorf("%s: %v, %d bytes, marker %+v, aside %q", name, err, len(is), m, aside)
		}
	}
	dir := t.TempDir()
	if err := os.Symlink("elsewhere", ownPath(dir, 1)); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenNew(&config.Config{}, dir, 1, plugged); err == nil || !strings.Contains(err.Error(), "is a link") {
		t.Errorf("a link: %v", err)
	}
}

// A disk that was plugged in bears a marker from before the term in which it came. The next cold start must not take it for an earlier disk's.
func TestAPluggedDiskIsKeptAtAColdStart(t *testing.T) {
	cfg := hostConfig(t)
	a := raftstatetest.Guest(func(a *raftstate.Assignment) {
		a.Created, a.Spec.Firmware, a.Spec.Disks = 7, raftstate.FirmwareUEFI, []raftstate.DiskSpec{{SizeBytes: 8192}, plugged}
	})
	if err := Prepare(cfg, a); err != nil {
		t.Fatal(err)
	}
	paths := Paths(cfg.GuestDir("g"), a.Spec)
	for i, d := range a.Spec.AllDisks() {
		if err := os.WriteFile(paths[i], make([]byte, d.SizeBytes), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := diskstate.Write(paths[i], diskstate.Marker{State: diskstate.Current, Term: 4, Plug: d.Plug}); err != nil {
			t.Fatal(err)
		}
	}
	if err := Prepare(cfg, a); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(paths[2]); err != nil || Name(a.Spec, 2) != "disk1" || Read(cfg, a) != (reconcile.Disk{State: "current", Term: 4}) {
		t.Errorf("%v: %v, %+v", paths, err, Read(cfg, a))
	}
}
