package disks

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

const deviceBytes = 16 << 20

func deviceGuest() raftstate.Assignment {
	return raftstatetest.Guest(func(a *raftstate.Assignment) {
		a.Created = 7
		a.Spec.Disks = []raftstate.DiskSpec{{SizeBytes: deviceBytes}}
	})
}

// place puts a link in the place of a guest's first disk, as an operator does.
func place(t *testing.T, cfg *config.Config, guest, to string) string {
	t.Helper()
	path := filepath.Join(cfg.GuestDir(guest), "disk0.raw")
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	_ = os.Remove(path)
	if err := os.Symlink(to, path); err != nil {
		t.Fatal(err)
	}
	return path
}

func shell(t *testing.T, command string, args ...string) {
	t.Helper()
	if out, err := exec.Command(command, args...).CombinedOutput(); err != nil {
		t.Skipf("needs %s: %v: %s", command, err, out)
	}
}

// A block device in place of a disk is used as it is. Problems with it are reported before a process starts.
func TestDiskOnADevice(t *testing.T) {
	a := deviceGuest()
	for name, tc := range map[string]struct {
		bytes int64
		spoil func(t *testing.T, cfg *config.Config, device string)
		why   string
	}{
		"as large":    {bytes: deviceBytes},
		"larger":      {bytes: deviceBytes + 4<<20},
		"smaller":     {bytes: deviceBytes - 4<<20, why: "has 12582912 bytes, but the guest's disk has 16777216"},
		"not there":   {bytes: deviceBytes, spoil: func(t *testing.T, cfg *config.Config, _ string) { place(t, cfg, "g", "/dev/pollux-is-not-there") }, why: "which does not exist"},
		"another one": {bytes: deviceBytes, spoil: markOf(`"device": "wwid naa.1"`), why: "is on another device (wwid naa.1)"},
		"a file then": {bytes: deviceBytes, spoil: markOf(`"epoch": 1`), why: "is in a file"},
		"mounted": {bytes: deviceBytes, spoil: func(t *testing.T, _ *config.Config, device string) {
			shell(t, "mkfs.ext4", "-q", device)
			at := t.TempDir()
			shell(t, "mount", device, at)
			t.Cleanup(func() { _ = exec.Command("umount", at).Run() })
		}, why: "it is mounted on /"},
		"another guest's": {bytes: deviceBytes, spoil: func(t *testing.T, cfg *config.Config, device string) { place(t, cfg, "his", device) }, why: "guests/his/disk0.raw: each disk needs"},
		"a deleted guest's": {bytes: deviceBytes, spoil: func(t *testing.T, cfg *config.Config, device string) {
			place(t, cfg, "old", device)
			if err := SetAside(cfg, "old", 3); err != nil {
				t.Fatal(err)
			}
		}, why: "deleted/old-3"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := hostConfig(t)
			device := loopdev.New(t, tc.bytes, 512)
			place(t, cfg, a.Guest, device)
			if tc.spoil != nil {
				tc.spoil(t, cfg, device)
			}
			err := Prepare(cfg, a)
			if tc.why == "" && err != nil || tc.why != "" && (err == nil || !strings.Contains(err.Error(), tc.why)) {
				t.Errorf("%v, want %q", err, tc.why)
			}
		})
	}
}

// markOf writes the marker of a current copy.
func markOf(more string) func(*testing.T, *config.Config, string) {
	return func(t *testing.T, cfg *config.Config, _ string) {
		path := filepath.Join(cfg.GuestDir("g"), "disk0.raw.mark")
		if err := os.WriteFile(path, []byte(`{"format": 1, "state": "current", "term": 5, `+more+`}`), 0o600); err != nil {
			t.Fatal(err)
		}
		a := deviceGuest()
		if got := Read(cfg, a); got.ReadError == "" {
			t.Errorf("a marker of another device counts as %+v", got)
		}
	}
}

// A replica is synced only onto an empty device, and that has to be declared only the first time.
func TestAReplicaOverwritesNothing(t *testing.T) {
	a, cfg := deviceGuest(), hostConfig(t)
	a.Mode, a.Primary.Host = raftstate.Solo, "b"
	device := loopdev.New(t, deviceBytes, 512)
	path := place(t, cfg, a.Guest, device)
	keep := func() error { return SetAsideImages(context.Background(), cfg, a, nil, zap.NewNop()) }
	if err := keep(); err != nil {
		t.Errorf("an empty device is refused: %v", err)
	}
	shell(t, "mkfs.ext4", "-q", device)
	if err := keep(); err == nil || !strings.Contains(err.Error(), "not empty (ext4)") {
		t.Errorf("a file system would be overwritten: %v", err)
	}
	shell(t, "wipefs", "--quiet", "--all", path)
	if err := keep(); err != nil {
		t.Errorf("a device that was wiped as the error advises is refused: %v", err)
	}
}
