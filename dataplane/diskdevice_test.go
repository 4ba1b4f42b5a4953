package dataplane

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

const deviceVariable = "POLLUX_TEST_CONFINED_DEVICE"

const deviceBytes = 1 << 20

func openDevice(t *testing.T, dir string) *store.Store {
	t.Helper()
	s, err := store.Open(t.Context(), store.Config{Guest: "g", Journal: filepath.Join(dir, "journal"), Disks: []store.DiskConfig{{Path: filepath.Join(dir, "disk0.raw"), Size: deviceBytes}}})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// A process that is shut in uses a disk on a block device from its first write to its end, and leaves all that the next one needs to know. It sees
// neither /dev nor /sys by then.
func TestDeviceOfAConfinedProcess(t *testing.T) {
	if dir := os.Getenv(deviceVariable); dir != "" {
		useDevice(t, dir)
		return
	}
	if os.Geteuid() != 0 {
		t.Skip("needs root: it mounts, and becomes another user")
	}
	device := loopdev.New(t, 2*deviceBytes, 512)
	dir, err := os.MkdirTemp("", "pollux-device-") // not t.TempDir, whose parents only root may enter
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	if err := errors.Join(os.Chmod(dir, 0o755), os.MkdirAll(filepath.Join(dir, "root"), 0o700), os.Mkdir(filepath.Join(dir, "g"), 0o700), os.Symlink(device, filepath.Join(dir, "g", "disk0.raw"))); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestDeviceOfAConfinedProcess$", "-test.v")
	cmd.Env = append(os.Environ(), deviceVariable+"="+dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS}
	out, err := cmd.CombinedOutput()
	switch {
	case strings.Contains(string(out), "--- SKIP"):
		t.Skipf("needs all that confines a process:\n%s", out)
	case err != nil || !strings.Contains(string(out), "--- PASS"):
		t.Fatalf("%v:\n%s", err, out)
	}
	s := openDevice(t, filepath.Join(dir, "g"))
	defer s.Close()
	if m, err := s.Marker(); err != nil || m.State != diskstate.Current || m.Device == "" {
		t.Errorf("%+v, %v", m, err)
	}
	if s.Base() != (checkpoint.BaseID{7}) {
		t.Errorf("the record of written regions is lost: %s", s.Record().Since(checkpoint.BaseID{7}).Why)
	}
	got := make([]byte, 8)
	if _, err := s.Disks()[0].ReadAt(got, 508); err != nil || string(got) != "\x00\x00\x00\x00tten" {
		t.Errorf("%q, %v", got, err)
	}
}

func useDevice(t *testing.T, dir string) {
	s := openDevice(t, filepath.Join(dir, "g"))
	cfg := ipc.ProcessConfig{
		Disks:   []string{filepath.Join(dir, "g", "disk0.raw")},
		Confine: ipc.Confinement{Mode: ipc.ConfineAuto, User: 1_900_000_077, Root: filepath.Join(dir, "root"), Strict: true},
	}
	if how, _, err := enterSandbox(cfg, zap.NewNop()); err != nil || how != "full" {
		t.Skip(how, err)
	}
	if _, err := os.Stat("/sys/dev"); err == nil {
		t.Error("it sees /sys")
	}
	err := errors.Join(s.Flush(), s.WriteMarker(5, 0))
	if !s.Record().Begin(checkpoint.BaseID{7}) {
		t.Error("no base")
	}
	err = errors.Join(err, s.Record().Commit(checkpoint.BaseID{7}))
	_, writeErr := s.Disks()[0].WriteAt([]byte("written"), 509)
	if err := errors.Join(err, writeErr, s.Disks()[0].Zero(0, 512, true), s.Close()); err != nil {
		t.Error(err)
	}
}

// A pair keeps a guest's disk in a file on one host and on a device on the other. Initial sync, writes and failover
// work with the device as with the file.
func TestDeviceOfAPair(t *testing.T) {
	needsKVM(t)
	certs := certificates(t)
	r := newRaft(t)
	g, _ := r.state.Guest("g")
	size := int64(g.Spec.Disks[0].SizeBytes)
	dir := t.TempDir()
	if err := os.Symlink(loopdev.New(t, size+4<<20, 512), filepath.Join(dir, "disk0.raw")); err != nil {
		t.Fatal(err)
	}
	a, b := r.launch(processA, t.TempDir(), certs["a"]), r.launch(processB, dir, certs["b"])
	disk, there := a.p.store.Disks()[0], b.p.store.Disks()[0]
	before, later := bytes.Repeat([]byte("before"), 32<<10), bytes.Repeat([]byte("later"), 1000)
	if _, err := disk.WriteAt(before, 8<<20); err != nil {
		t.Fatal(err)
	}
	if v := r.propose(raftstate.Command{Kind: raftstate.Start, Guest: "g", By: processA}); !v.Applied {
		t.Fatal(v.Reason)
	}
	r.until("protected", protectedBy(processA))
	if _, err := disk.WriteAt(later, size-int64(len(later))); err != nil {
		t.Fatal(err)
	}
	hole := int64(64 << 10)
	if err := disk.Zero(8<<20+512, hole, true); err != nil {
		t.Fatal(err)
	}
	a.p.machine.Lock() // as the disk's worker does
	a.p.roles.Outlet.DiskWritten(0, size-int64(len(later)), bytes.Clone(later))
	a.p.roles.Outlet.DiskZeroed(0, 8<<20+512, hole, true)
	a.p.machine.Unlock()
	clear(before[512 : 512+hole])
	if r.ask(a) != a {
		t.Fatal("the wrong host answered")
	}
	r.kill(a)
	r.until("b has taken over", func(x raftstate.Assignment) bool { return x.Primary == processB && x.CurrentDisk.Host == "b" })
	for at, want := range map[int64][]byte{8 << 20: before, size - int64(len(later)): later} {
		got := make([]byte, len(want))
		if _, err := there.ReadAt(got, at); err != nil || !bytes.Equal(got, want) {
			t.Errorf("the device holds something else at %d (%v)", at, err)
		}
	}
}
