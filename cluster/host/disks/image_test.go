package disks

import (
	"os"
	"path/filepath"
	"testing"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/diskstate"
)

// A replica's disk may be a device that the operator has linked into the guest's directory. What was on it before is no image, and a
// file in the state directory would be no place for the replica.
func TestADeviceIsNotPutAside(t *testing.T) {
	dir := t.TempDir()
	events, err := audit.Open(filepath.Join(dir, "events"), "b")
	if err != nil {
		t.Fatal(err)
	}
	defer events.Close()
	cfg := &config.Config{StateDir: dir}
	a := raftstate.Assignment{Guest: "g", Created: 7, Spec: raftstate.Spec{Disks: []raftstate.DiskSpec{{SizeBytes: 4096}, {SizeBytes: 4096}}}}
	guest := cfg.GuestDir("g")
	if err := os.MkdirAll(guest, 0o700); err != nil {
		t.Fatal(err)
	}
	device, file := Path(guest, a.Spec, 0), Path(guest, a.Spec, 1)
	if err := os.Symlink("/dev/urandom", device); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte("an image"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := SetAsideImages(t.Context(), cfg, a, events, zap.NewNop()); err != nil {
		t.Fatal(err)
	}
	if to, err := os.Readlink(device); err != nil || to != "/dev/urandom" {
		t.Errorf("the device's link: %q %v", to, err)
	}
	if b, err := os.ReadFile(file + asideSuffix); err != nil || string(b) != "an image" {
		t.Errorf("the image: %q %v", b, err)
	}
	for path, want := range map[string]bool{"/dev/zero": false, "/dev/urandom": true, filepath.Join(guest, "nothing"): false} {
		if got, err := hasData(path); err != nil || got != want {
			t.Errorf("%s holds something: %t %v", path, got, err)
		}
	}
}

// The disk of a guest that has run here is no image, and stays where it is when its replica is started again.
func TestAGuestsOwnDiskIsNoImage(t *testing.T) {
	cfg := &config.Config{StateDir: t.TempDir()}
	a := raftstate.Assignment{Guest: "g", Created: 7, Spec: raftstate.Spec{Disks: []raftstate.DiskSpec{{SizeBytes: 4096}}}}
	disk := Path(cfg.GuestDir("g"), a.Spec, 0)
	if err := os.MkdirAll(filepath.Dir(disk), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(disk, []byte("what it has written"), 0o600); err != nil {
		t.Fatal(err)
	}
	if list, err := Images(cfg, "g", a.Spec); err != nil || len(list) != 1 {
		t.Errorf("before its first start: %q %v", list, err)
	}
	if err := diskstate.Write(disk, diskstate.Marker{State: diskstate.Outdated, Since: 3}); err != nil {
		t.Fatal(err)
	}
	if err := SetAsideImages(t.Context(), cfg, a, nil, zap.NewNop()); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(disk); err != nil || string(b) != "what it has written" {
		t.Errorf("the replica's disk: %q %v", b, err)
	}
}
