package disks

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

func crashGuest(created uint64) raftstate.Assignment {
	return raftstatetest.Guest(func(a *raftstate.Assignment) {
		a.Created = created
		a.Spec.Disks = []raftstate.DiskSpec{{SizeBytes: 512}}
	})
}

// twoGuests is a guest whose disk is in use, and after it another of the same name. It notes "exists N" when
// the cluster knows the N-th, and "used N" when its disk has what only it may find again.
func twoGuests(dir string, note func(string)) error {
	cfg := &config.Config{Name: "a", StateDir: filepath.Join(dir, "state")}
	for created := uint64(1); created <= 2; created++ {
		a := crashGuest(created)
		note(fmt.Sprint("exists ", created))
		if err := Prepare(cfg, a); err != nil {
			return err
		}
		disk := Path(cfg.GuestDir(a.Guest), a.Spec, 0)
		f, err := os.OpenFile(disk, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
		if err != nil {
			return err
		}
		content := make([]byte, 512)
		content[0] = byte(created)
		if _, err := f.Write(content); err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			return err
		}
		if err := f.Close(); err != nil {
			return err
		}
		if err := diskstate.Write(disk, diskstate.Marker{State: diskstate.Current, Term: raftstate.Term(created)}); err != nil {
			return err
		}
		note(fmt.Sprint("used ", created))
	}
	return nil
}

// checkGuests is the daemon that comes back for the guest that there was last.
func checkGuests(dir string, notes []string) error {
	exists, used := uint64(1), uint64(0)
	for _, n := range notes {
		fmt.Sscanf(n, "exists %d", &exists)
		fmt.Sscanf(n, "used %d", &used)
	}
	cfg := &config.Config{Name: "a", StateDir: filepath.Join(dir, "state")}
	a := crashGuest(exists)
	before := Read(cfg, a)
	if err := Prepare(cfg, a); err != nil {
		return err
	}
	after := Read(cfg, a)
	if used != a.Created {
		before.Lost = after.Lost // it had no process yet, and perhaps no directory
	}
	disk := Path(cfg.GuestDir(a.Guest), a.Spec, 0)
	switch b, err := os.ReadFile(disk); {
	case before != after:
		return fmt.Errorf("before the directory was made ready its disk was %+v, and then %+v", before, after)
	case used == a.Created && (err != nil || b[0] != byte(used) || after != reconcile.Disk{State: "current", Term: raftstate.Term(used)}):
		return fmt.Errorf("guest %d does not find its disk: %+v, %w", used, after, err)
	case err == nil && len(b) > 0 && b[0] != 0 && b[0] != byte(a.Created):
		return fmt.Errorf("guest %d finds the disk of guest %d", a.Created, b[0])
	case after.State == "current" && uint64(after.Term) != a.Created:
		return fmt.Errorf("guest %d finds the marker of guest %d", a.Created, after.Term)
	}
	return nil
}

// Whenever power is lost, a guest finds its own disk again, and never that of an earlier guest with the same name.
func TestGuestsDirectorySurvivesEveryCrash(t *testing.T) {
	shim.EveryCrash(t, shim.Record(t, twoGuests), checkGuests)
}
