package disks

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

func movingGuest() raftstate.Assignment {
	a := crashGuest(1)
	a.Spec.Disks = append(a.Spec.Disks, a.Spec.Disks[0])
	return a
}

// preseedCopy does to a guest's directory what the daemon and a process do when they receive a pre-seeded copy.
func preseedCopy(cfg *config.Config, a raftstate.Assignment) error {
	dir := cfg.GuestDir(a.Guest)
	err := errors.Join(Prepare(cfg, a), RecordPreseed(dir, a.Spec), durable.WriteFile(Journal(dir), nil, 0o600), os.WriteFile(ConsoleLog(dir)+".1", nil, 0o600))
	for _, disk := range Paths(dir, a.Spec) {
		f, failed := os.OpenFile(disk, os.O_CREATE|os.O_WRONLY, 0o600)
		if err = errors.Join(err, failed); err != nil {
			return err
		}
		err = errors.Join(durable.SyncDir(dir), diskstate.Write(disk, diskstate.Marker{State: diskstate.Inconsistent, Since: 3}))
		_, failed = f.WriteString(strings.Repeat("part", 128))
		err = errors.Join(err, failed, f.Sync(), f.Close(), os.WriteFile(disk+cbt.Suffix, nil, 0o600))
	}
	return err
}

func namesIn(dir string) (names []string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// Whenever power is lost, no part of a pre-seeded copy passes for an image or a whole disk, and the next daemon leaves
// none behind.
func TestAMoveThatIsGivenUpSurvivesEveryCrash(t *testing.T) {
	a := movingGuest()
	host := func(dir string) *config.Config {
		return &config.Config{Name: "c", StateDir: filepath.Join(dir, "state")}
	}
	tape := shim.Record(t, func(dir string, _ func(string)) error {
		return errors.Join(preseedCopy(host(dir), a), DiscardPreseed(host(dir).GuestDir(a.Guest)))
	})
	shim.EveryCrash(t, tape, func(dir string, _ []string) error {
		cfg := host(dir)
		own := cfg.GuestDir(a.Guest)
		if images, err := Images(cfg, a.Guest, a.Spec); err != nil || len(images) > 0 {
			return fmt.Errorf("images: %v, %w", images, err)
		}
		if d := Read(cfg, a); d.State != "" && d.State != "inconsistent" {
			return fmt.Errorf("the copy is %+v", d)
		}
		if err := DiscardPreseed(own); err != nil {
			return err
		}
		if left := namesIn(own); slices.ContainsFunc(left, func(name string) bool {
			return strings.Contains(name, ".raw") || name == "journal" || name == preseedFile
		}) {
			return fmt.Errorf("%v are left", left)
		}
		return nil
	})
}

func TestWhatAMoveLeaves(t *testing.T) {
	a := movingGuest()
	whole := func(dir string) error {
		return diskstate.Write(Path(dir, a.Spec, 0), diskstate.Marker{State: diskstate.Outdated})
	}
	old := func(dir string) error {
		return os.WriteFile(Path(dir, a.Spec, 0), []byte(strings.Repeat("old ", 128)), 0o600)
	}
	nothing := func(string) error { return nil }
	for name, c := range map[string]struct {
		before, after func(dir string) error
		disks         []bool // which stay; nil: not even the directory
	}{
		"given up":                {nothing, nothing, nil},
		"over an old copy":        {func(dir string) error { return errors.Join(old(dir), whole(dir)) }, nothing, []bool{true, false}},
		"it has become whole":     {nothing, whole, []bool{true, true}},
		"it has been the replica": {nothing, KeepPreseed, []bool{true, true}},
		"an operator's file":      {func(dir string) error { return os.WriteFile(filepath.Join(dir, "notes"), nil, 0o600) }, nothing, []bool{false, false}},
	} {
		cfg := hostConfig(t)
		dir := cfg.GuestDir(a.Guest)
		if err := errors.Join(os.MkdirAll(dir, 0o700), c.before(dir), preseedCopy(cfg, a), c.after(dir), DiscardPreseed(dir)); err != nil {
			t.Fatal(name, err)
		}
		left := namesIn(dir)
		if _, err := os.Stat(dir); (err == nil) != (c.disks != nil) || slices.Contains(left, preseedFile) {
			t.Errorf("%s: %v are left, %v", name, left, err)
		}
		for i, stays := range c.disks {
			if disk := Path("", a.Spec, i); slices.Contains(left, disk) != stays || slices.Contains(left, disk+markerSuffix) != stays {
				t.Errorf("%s: %v are left", name, left)
			}
		}
	}
}

// Nothing of a pre-seeded copy is moved aside, neither for a guest that is deleted nor for a disk that it got in the
// term of the move.
func TestAPreseededCopyIsNotPutAside(t *testing.T) {
	cfg, a := hostConfig(t), movingGuest()
	a.Spec.Disks[1].Since = 3
	dir := cfg.GuestDir(a.Guest)
	if err := errors.Join(preseedCopy(cfg, a), preseedCopy(cfg, a)); err != nil {
		t.Fatal(err)
	}
	if left := namesIn(dir); slices.ContainsFunc(left, func(name string) bool { return strings.Contains(name, asideSuffix) }) {
		t.Errorf("there are %v", left)
	}
	if err := SetAside(cfg, a.Guest, a.Created); err != nil || len(namesIn(dir))+len(namesIn(deletedDir(cfg))) > 0 {
		t.Errorf("%v and %v are left, %v", namesIn(dir), namesIn(deletedDir(cfg)), err)
	}
}
