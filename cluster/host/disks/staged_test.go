package disks

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/tests/crash/shim"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

// inMemory is a disk without holes.
type inMemory struct{ *bytes.Reader }

func (inMemory) NextData(at int64) (int64, error) { return at, nil }
func (m inMemory) DataUntil(int64) (int64, error) { return m.Size(), nil }

// restoredGuest has two disks, which were restored in term 5 if decided is set.
func restoredGuest(decided bool) raftstate.Assignment {
	a := crashGuest(1)
	a.Spec.Disks = append(a.Spec.Disks, a.Spec.Disks[0])
	a.Term, a.CurrentDisk, a.Unproven = 4, raftstate.DiskCopy{Host: "a", Term: 3}, nil
	if decided {
		a.Term, a.CurrentDisk.Term, a.Restored = 5, 5, raftstate.Restored{ID: "id", Term: 5}
	}
	return a
}

// stageAll stages disks that begin with a text, and a memory that is that text.
func stageAll(cfg *config.Config, a raftstate.Assignment, text string) (*Staged, error) {
	s, err := Stage(cfg, raftstate.Command{Guest: a.Guest, ID: "id", Restoration: &raftstate.Restoration{MemoryOf: &a.Spec}})
	if err == nil {
		err = s.WriteMemory(func(w io.Writer) error { _, err := io.WriteString(w, text); return err })
	}
	for i := 0; err == nil && i < len(a.Spec.Disks); i++ {
		err = s.Write(context.Background(), a.Spec, i, inMemory{bytes.NewReader([]byte(text))}, func(int64) {})
	}
	if err != nil {
		return nil, err
	}
	return s, s.Seal()
}

func install(cfg *config.Config, s *Staged, a raftstate.Assignment) error {
	return s.Install(context.Background(), cfg, a, func(int64, int64) {})
}

// put writes a file in place, durably.
func put(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(append([]byte(text), make([]byte, 512-len(text))...))
	return errors.Join(err, f.Sync(), f.Close())
}

// restoreTwoDisks notes "old" when the guest has its old disks, "decided" when the cluster wants the new ones, and "runs" when it may write to them.
func restoreTwoDisks(dir string, note func(string)) error {
	cfg := &config.Config{Name: "a", StateDir: filepath.Join(dir, "state")}
	a := restoredGuest(false)
	own := cfg.GuestDir(a.Guest)
	err := errors.Join(Prepare(cfg, a), put(Journal(own), "old"), put(filepath.Join(own, changesFile), "old"))
	for _, disk := range Paths(own, a.Spec) {
		err = errors.Join(err, put(disk, "old"), diskstate.Write(disk, diskstate.Marker{State: diskstate.Current, Term: 3}))
	}
	if err != nil {
		return err
	}
	note("old")
	s, err := stageAll(cfg, a, "new")
	if err != nil {
		return err
	}
	note("decided")
	if err := install(cfg, s, restoredGuest(true)); err != nil {
		return err
	}
	note("runs")
	return nil
}

// checkRestored is the daemon that comes back.
func checkRestored(dir string, notes []string) error {
	if !slices.Contains(notes, "old") {
		return nil
	}
	cfg := &config.Config{Name: "a", StateDir: filepath.Join(dir, "state")}
	decided := slices.Contains(notes, "decided")
	a := restoredGuest(decided)
	own := cfg.GuestDir(a.Guest)
	holds := func() (all []string) {
		for _, path := range append(Paths(own, a.Spec), Journal(own), filepath.Join(own, changesFile)) {
			if b, err := os.ReadFile(path); err == nil {
				all = append(all, fmt.Sprint(string(bytes.TrimRight(b, "\x00")), len(b)))
			}
		}
		return all
	}
	bars := func() string { return reconcile.View{Host: "a", Guest: a, Disk: Read(cfg, a)}.StartBlocker() }
	old, restored := slices.Repeat([]string{"old512"}, 4), []string{"new512", "new512"}
	want := map[bool][]string{false: old, true: restored}[decided]
	// The markers alone, in case the staged files are removed.
	if is := holds(); bars() == "" && !slices.Equal(is, want) {
		return fmt.Errorf("the guest may start from %q", is)
	} else if !slices.Equal(is, old) && !slices.Equal(is, restored) && Read(cfg, a).State != "inconsistent" {
		return fmt.Errorf("%q is called %+v", is, Read(cfg, a))
	}
	left, err := Interrupted(cfg)
	if err != nil {
		return err
	}
	for _, s := range left {
		switch {
		case len(s.Files) == 0:
		case slices.Contains(notes, "runs"):
			return errors.New("the disks would be installed once more under a guest that has run")
		case s.Wanted(a):
			err = install(cfg, s, a)
		default:
			err = s.Remove()
		}
		if err != nil {
			return err
		}
	}
	if rest, _ := os.ReadDir(StagingDir(cfg)); len(rest) > 0 || bars() != "" || !slices.Equal(holds(), want) {
		return fmt.Errorf("in the end the guest has %q, not %q; %d restores are left; %s", holds(), want, len(rest), bars())
	}
	memory, _ := os.ReadFile(ipc.MemoryFile(own, 5))
	if stamps, _ := os.ReadFile(ipc.RestoredFile(own, 5)); (string(memory) == "new") != decided || bytes.Contains(stamps, []byte("512 bytes")) != decided {
		return fmt.Errorf("in the end the guest has the memory %q for the disks %s", memory, stamps)
	}
	return nil
}

// Whenever power is lost, the guest has either all of its old disks or all of the restored ones, with no remains of the
// old ones.
func TestRestoreSurvivesEveryCrash(t *testing.T) {
	shim.EveryCrash(t, shim.Record(t, restoreTwoDisks), checkRestored)
}

// A disk that is a link stays one, and what it leads to has nothing of the old disk.
func TestRestoreThroughALink(t *testing.T) {
	for name, target := range map[string]func(t *testing.T) string{
		"a file":   func(t *testing.T) string { return filepath.Join(t.TempDir(), "elsewhere") },
		"a device": func(t *testing.T) string { return loopdev.New(t, deviceBytes, 512) },
	} {
		t.Run(name, func(t *testing.T) {
			cfg, a, to := hostConfig(t), deviceGuest(), target(t)
			a.Restored = raftstate.Restored{ID: "id", Term: 5}
			if err := os.WriteFile(to, bytes.Repeat([]byte("old"), 1<<20), 0o600); err != nil {
				t.Fatal(err)
			}
			place(t, cfg, a.Guest, to)
			s, err := stageAll(cfg, a, "new")
			if err == nil {
				err = errors.Join(install(cfg, s, a), Prepare(cfg, a))
			}
			if err != nil {
				t.Fatal(err)
			}
			if b, err := os.ReadFile(to); err != nil || len(b) != deviceBytes || string(bytes.TrimRight(b, "\x00")) != "new" {
				t.Errorf("%d bytes, %v", len(b), err)
			}
			if d := Read(cfg, a); d != (reconcile.Disk{State: "current", Term: 5}) {
				t.Errorf("%+v", d)
			}
			raw, err := Open(cfg, a, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer raw.File.Close()
			if b, err := io.ReadAll(io.NewSectionReader(raw, 0, 3)); err != nil || string(b) != "new" {
				t.Errorf("%q, %v", b, err)
			}
			if at, err := raw.NextData(0); at != 0 || err != nil {
				t.Errorf("its data begin at %d: %v", at, err)
			}
			if err := install(cfg, s, a); !errors.Is(err, ErrAbandoned) {
				t.Errorf("disks that are gone: %v", err)
			}
		})
	}
}
