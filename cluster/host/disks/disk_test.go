package disks

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/storage/hostfile/hostfiletest"
)

func hostConfig(t *testing.T) *config.Config {
	dir := t.TempDir()
	return &config.Config{Name: "a", StateDir: dir, RunDir: dir}
}

// The markers are the data plane's; the daemon reads them as that writes them.
func TestMarkersAreReadAsTheyAreWritten(t *testing.T) {
	cfg := hostConfig(t)
	a := raftstatetest.Guest(func(a *raftstate.Assignment) {
		a.Created = 7
		a.Spec.Disks = []raftstate.DiskSpec{{SizeBytes: 4096}, {SizeBytes: 4096, ReadOnly: true}, {SizeBytes: 4096}}
	})
	if got := Read(cfg, a); got != (reconcile.Disk{Lost: true}) {
		t.Errorf("no directory, or none any more: %+v", got)
	}
	if err := Prepare(cfg, a); err != nil {
		t.Fatal(err)
	}
	dir := cfg.GuestDir("g")
	if got := Read(cfg, a); got != (reconcile.Disk{}) {
		t.Errorf("no markers: %+v", got)
	}
	for _, i := range []int{0, 2} {
		if err := os.WriteFile(Path(dir, a.Spec, i), make([]byte, 4096), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write := func(i int, m diskstate.Marker) {
		t.Helper()
		if err := diskstate.Write(Path(dir, a.Spec, i), m); err != nil {
			t.Fatal(err)
		}
	}
	write(0, diskstate.Marker{State: diskstate.Current, Term: 5})
	if got := Read(cfg, a); got.Term != 0 {
		t.Errorf("one of two is marked: %+v", got)
	}
	write(2, diskstate.Marker{State: diskstate.Current, Term: 4})
	if got := Read(cfg, a); got != (reconcile.Disk{State: "current", Term: 4}) {
		t.Errorf("both are marked: %+v", got)
	}
	write(2, diskstate.Marker{State: diskstate.Outdated, Term: 4})
	if got := Read(cfg, a); got.State != "outdated" {
		t.Errorf("one is outdated: %+v", got)
	}
	write(0, diskstate.Marker{State: diskstate.Inconsistent, Term: 5})
	if got := Read(cfg, a); got.State != "inconsistent" {
		t.Errorf("one is inconsistent: %+v", got)
	}
	write(0, diskstate.Marker{State: diskstate.Current, Term: 5})
	write(2, diskstate.Marker{State: diskstate.Current, Term: 5})
	if err := os.WriteFile(diskstate.Path(Path(dir, a.Spec, 2)), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := Read(cfg, a); got.State != "inconsistent" || !got.Lost {
		t.Errorf("a damaged marker: %+v", got)
	}
	write(2, diskstate.Marker{State: diskstate.Current, Term: 5})
	if err := os.Remove(Path(dir, a.Spec, 2)); err != nil {
		t.Fatal(err)
	}
	if got := Read(cfg, a); got.State != "inconsistent" || !got.Lost {
		t.Errorf("a marker without its disk: %+v", got)
	}
	// A later guest of the same name has nothing of it.
	a.Created = 9
	if got := Read(cfg, a); got != (reconcile.Disk{}) {
		t.Errorf("a later guest: %+v", got)
	}
	if err := Prepare(cfg, a); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(cfg.StateDir, "deleted", "g-7", "disk0.raw")); err != nil {
		t.Errorf("the earlier guest's disk was not put aside: %v", err)
	}
	if _, err := os.Stat(Path(dir, a.Spec, 0)); !os.IsNotExist(err) {
		t.Errorf("the earlier guest's disk is in use: %v", err)
	}
}

// A guest that has run gets one more disk. That its copies have no marker yet is no loss; that they have none any more
// is one.
func TestAddedDisk(t *testing.T) {
	cfg := hostConfig(t)
	a := raftstatetest.Guest(func(a *raftstate.Assignment) {
		a.Created, a.Term = 7, 7
		a.Spec.Disks = []raftstate.DiskSpec{{SizeBytes: 4096}, {SizeBytes: 4096, Since: 8}}
	})
	dir := cfg.GuestDir("g")
	old, added := Path(dir, a.Spec, 0), Path(dir, a.Spec, 1)
	put := func(path, text string, m diskstate.Marker) {
		t.Helper()
		err := os.WriteFile(path, append([]byte(text), make([]byte, 4096-len(text))...), 0o600)
		if err == nil {
			err = diskstate.Write(path, m)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	want := func(what string, want reconcile.Disk) {
		t.Helper()
		if got := Read(cfg, a); got != want {
			t.Errorf("%s: %+v, want %+v", what, got, want)
		}
	}
	if err := Prepare(cfg, a); err != nil {
		t.Fatal(err)
	}
	put(old, "data", diskstate.Marker{State: diskstate.Current, Term: 6})
	put(added, "of an earlier disk", diskstate.Marker{State: diskstate.Outdated, Term: 3, Since: 5})
	want("before its first start with the disk", reconcile.Disk{State: "current", Term: 6})
	for range 2 { // the second time there is nothing to do
		if err := Prepare(cfg, a); err != nil {
			t.Fatal(err)
		}
	}
	if b, err := os.ReadFile(added + asideSuffix); err != nil || !strings.HasPrefix(string(b), "of an earlier disk") {
		t.Errorf("the earlier disk's file is not aside: %v", err)
	}
	if _, err := os.Stat(added); !os.IsNotExist(err) {
		t.Errorf("the new disk holds what the earlier one did: %v", err)
	}

	if err := os.WriteFile(added, make([]byte, 4096), 0o600); err != nil {
		t.Fatal(err)
	}
	put(old, "data", diskstate.Marker{State: diskstate.Current, Term: 9})
	want("a loss of power between the two markers of a start", reconcile.Disk{State: "current", Term: 8})
	put(added, "more", diskstate.Marker{State: diskstate.Current, Term: 9})
	want("it has run", reconcile.Disk{State: "current", Term: 9})
	if err := os.Remove(diskstate.Path(added)); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(added); err != nil {
		t.Fatal(err)
	}
	want("the disk is lost", reconcile.Disk{State: "current", Term: 8, Lost: true})
}

func TestFilesCanBeTooLarge(t *testing.T) {
	dir := t.TempDir()
	if err := CheckFileSize(dir, 1<<30); err != nil {
		t.Errorf("1 GiB: %v", err)
	}
	if err := CheckFileSize(dir, 1<<63-1); err == nil {
		t.Skip("this file system takes files of any size")
	}
}

func TestDiskSizes(t *testing.T) {
	cfg := hostConfig(t)
	a := raftstatetest.Guest(func(a *raftstate.Assignment) { a.Created = 7 })
	if err := Prepare(cfg, a); err != nil {
		t.Fatal(err)
	}
	disk := Path(cfg.GuestDir("g"), a.Spec, 0)
	if err := os.WriteFile(disk, make([]byte, 100), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Prepare(cfg, a); err != nil {
		t.Fatalf("a smaller image: %v", err)
	}
	if info, err := os.Stat(disk); err != nil || info.Size() != 4096 {
		t.Errorf("it was not grown: %v %v", info, err)
	}
	if err := os.Truncate(disk, 5000); err != nil {
		t.Fatal(err)
	}
	if err := Prepare(cfg, a); err == nil || !strings.Contains(err.Error(), "5000 bytes") {
		t.Errorf("a larger file: %v", err)
	}
	if err := diskstate.Write(disk, diskstate.Marker{State: diskstate.Current, Term: 3}); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(disk, 100); err != nil {
		t.Fatal(err)
	}
	if err := Prepare(cfg, a); err == nil || !strings.Contains(err.Error(), "truncated") {
		t.Errorf("a used disk that was cut off: %v", err)
	}

	// The disk was made larger twice: a copy of either earlier size is whole. The data plane extends it.
	d := &a.Spec.Disks[0]
	d.SizeBytes, d.Grown = 16384, []uint64{4096, 8192}
	for _, size := range []int64{100, 4096, 6000, 8192} {
		if err := os.Truncate(disk, size); err != nil {
			t.Fatal(err)
		}
		err := Prepare(cfg, a)
		if whole := size%4096 == 0; whole != (err == nil) {
			t.Errorf("a used disk of %d bytes that was once 4096 and 8192: %v", size, err)
		}
		if info, err := os.Stat(disk); err != nil || info.Size() != size {
			t.Errorf("it has %d bytes now: %v", info.Size(), err)
		}
	}
}

// TestFirmwareDisk: the firmware's disk is one more, under its own name, and counts for the markers.
func TestFirmwareDisk(t *testing.T) {
	cfg := hostConfig(t)
	a := raftstatetest.Guest(func(a *raftstate.Assignment) {
		a.Created = 7
		a.Spec.Firmware, a.Spec.Kernel = raftstate.FirmwareUEFI, ""
	})
	if err := Prepare(cfg, a); err != nil {
		t.Fatal(err)
	}
	vars := filepath.Join(cfg.GuestDir("g"), "vars.raw")
	if got := Path(cfg.GuestDir("g"), a.Spec, len(a.Spec.Disks)); got != vars {
		t.Fatalf("it is %s", got)
	}
	// Variables that an operator brings from another machine, without the code.
	if err := os.WriteFile(vars, make([]byte, 540672), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Prepare(cfg, a); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(vars); err != nil || info.Size() != raftstate.FirmwareBytes {
		t.Errorf("it was not grown: %v %v", info, err)
	}
	for i := range a.Spec.AllDisks() {
		path := Path(cfg.GuestDir("g"), a.Spec, i)
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		m := diskstate.Marker{State: diskstate.Current, Term: 5}
		if path == vars {
			m.State = diskstate.Outdated
		}
		if err := diskstate.Write(path, m); err != nil {
			t.Fatal(err)
		}
	}
	if got := Read(cfg, a); got.State != "outdated" {
		t.Errorf("variables that are outdated count as %+v", got)
	}
}

// A host was primary, and its durable marker is one that Raft does not know of. Then the guest's directory is lost,
// with the data disk that it was on. That a replica's process has made it anew is no proof that there was no marker.
func TestLostMarkerStaysLost(t *testing.T) {
	cfg := hostConfig(t)
	a := raftstatetest.Guest(func(a *raftstate.Assignment) {
		a.Created, a.Term, a.PrimaryTerm, a.Mode, a.Primary = 7, 4, 4, raftstate.Solo, raftstatetest.A1
		a.CurrentDisk = raftstate.DiskCopy{Host: "a", Term: 1}
		a.Unproven = []raftstate.Claim{{ProcessID: raftstatetest.B1, Term: 3}, {ProcessID: raftstatetest.A1, Term: 4}}
	})
	reportsNone := func() bool {
		return slices.ContainsFunc(reconcile.Decide(reconcile.View{Host: "b", Guest: a, Exists: true, Chosen: true, Disk: Read(cfg, a)}).Propose,
			func(c raftstate.Command) bool { return c.NoMarker })
	}
	if err := Prepare(cfg, a); err != nil {
		t.Fatal(err)
	}
	if reportsNone() {
		t.Error("the directory was created during the search, and b reports that it had no marker")
	}
	if err := os.RemoveAll(cfg.GuestDir("g")); err != nil {
		t.Fatal(err)
	}
	if reportsNone() {
		t.Error("the directory is lost, and b reports that it had no marker")
	}
	before := a
	before.Term, before.Unproven = 2, nil // when b's first process was started
	if err := Prepare(cfg, before); err != nil {
		t.Fatal(err)
	}
	if !reportsNone() {
		t.Error("the directory has always been there without a marker, and b does not report that")
	}
}

// A marker is written by a guest's process. It must not be able to hang the daemon or redirect it.
func TestHostileMarks(t *testing.T) {
	dir := t.TempDir()
	for name, plant := range map[string]func(path string) error{
		"a pipe":      func(path string) error { return unix.Mkfifo(path, 0o600) },
		"a link":      func(path string) error { return os.Symlink("/dev/zero", path) },
		"a directory": func(path string) error { return os.Mkdir(path, 0o700) },
		"much":        func(path string) error { return errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, 1<<40)) },
	} {
		disk := filepath.Join(dir, fmt.Sprintf("%x", name))
		if err := errors.Join(os.WriteFile(disk, nil, 0o600), plant(disk+".mark")); err != nil {
			t.Fatal(err)
		}
		if got := readMarker(disk); got.State != "inconsistent" {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

// The daemon's own notes are stored next to what the guest's process writes. A note planted by that process is ignored
// and not followed.
func TestHostileNotes(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: it gives files away")
	}
	const user = 1_950_000_001
	dir := t.TempDir()
	if err := os.Chown(dir, -1, user); err != nil {
		t.Fatal(err)
	}
	if err := writeNumber(dir, createdFile, 7); err != nil {
		t.Fatal(err)
	}
	if n, err := readNumber(dir, createdFile); n != 7 || err != nil {
		t.Errorf("the daemon's own: %d, %v", n, err)
	}
	made := filepath.Join(dir, recreatedFile)
	elsewhere := filepath.Join(t.TempDir(), "number")
	if err := os.WriteFile(elsewhere, []byte("5"), 0o600); err != nil {
		t.Fatal(err)
	}
	for what, plant := range map[string]func() error{
		"a number": func() error { return errors.Join(os.WriteFile(made, []byte("9"), 0o600), os.Chown(made, user, user)) },
		"a link":   func() error { return errors.Join(os.Symlink(elsewhere, made), os.Lchown(made, user, user)) },
		"a pipe":   func() error { return errors.Join(unix.Mkfifo(made, 0o600), os.Chown(made, user, user)) },
	} {
		if err := plant(); err != nil {
			t.Fatal(err)
		}
		if n, err := readNumber(dir, recreatedFile); err == nil || n != 0 {
			t.Errorf("%s: %d, %v", what, n, err)
		}
		if err := os.Remove(made); err != nil {
			t.Fatal(err)
		}
	}
}

// A trial leaves nothing on its hosts; other guests' disks are kept when they are deleted.
func TestWhatATrialLeaves(t *testing.T) {
	cfg := hostConfig(t)
	trial := func(a *raftstate.Assignment) {
		a.Guest, a.Created = "qualify-0123456789ab", 7
		a.Spec.Kernel, a.Spec.Test = raftstate.TrialKernel, true
	}
	for _, c := range []struct {
		a    raftstate.Assignment
		kept int
	}{{raftstatetest.Guest(trial), 0}, {raftstatetest.Guest(func(a *raftstate.Assignment) { a.Created = 7 }), 1}} {
		if err := Prepare(cfg, c.a); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(cfg.GuestDir(c.a.Guest), "disk0.raw"), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := SetAside(cfg, c.a.Guest, c.a.Created); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(cfg.GuestDir(c.a.Guest)); err == nil {
			t.Errorf("%s: its directory is still there", c.a.Guest)
		}
		kept, err := filepath.Glob(filepath.Join(cfg.StateDir, "deleted", "*"))
		if err != nil || len(kept) != c.kept {
			t.Errorf("%s: kept are %v, %v", c.a.Guest, kept, err)
		}
	}
}

// A marker that can't be opened is not a missing one: this host must not report to the cluster that its disk, which may
// be the newest, has none.
func TestMarkersThatCantBeOpenedAreNotReported(t *testing.T) {
	cfg := hostConfig(t)
	self := raftstate.ProcessID{Host: "a", Incarnation: 3}
	a := raftstatetest.Guest(func(a *raftstate.Assignment) {
		a.Created, a.Mode, a.Desired = 7, raftstate.Stopped, raftstate.DesiredRunning
		a.Spec.Disks = []raftstate.DiskSpec{{SizeBytes: 4096}}
		a.Unproven = []raftstate.Claim{{ProcessID: self, Term: 5}}
	})
	if err := Prepare(cfg, a); err != nil {
		t.Fatal(err)
	}
	disk := Path(cfg.GuestDir("g"), a.Spec, 0)
	if err := os.WriteFile(disk, make([]byte, 4096), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := diskstate.Write(disk, diskstate.Marker{State: diskstate.Current, Term: 5}); err != nil {
		t.Fatal(err)
	}
	var marks, whole reconcile.Disk
	hostfiletest.WithoutDescriptors(t, func() { marks, whole = readMarker(disk), Read(cfg, a) })
	for _, v := range []reconcile.Disk{marks, whole} {
		if v.ReadError == "" {
			t.Fatalf("without descriptors the disk counts as %+v", v)
		}
		for _, request := range []*reconcile.StartRequest{nil, {Loss: "all", Operator: "eve", Inconsistent: true}} {
			p := reconcile.Decide(reconcile.View{Host: "a", Guest: a, Exists: true, Disk: v, StartRequest: request})
			if len(p.Propose) > 0 || p.Spawn || p.Start != nil || p.Blocked == "" {
				t.Errorf("request %+v: %+v", request, p)
			}
		}
	}
	// It recovers by itself.
	if p := reconcile.Decide(reconcile.View{Host: "a", Guest: a, Exists: true, Disk: Read(cfg, a)}); !p.Spawn || p.Blocked != "" {
		t.Errorf("with descriptors again: %+v", p)
	}
}

func TestDiskModifiedAfterCleanStop(t *testing.T) {
	cfg := hostConfig(t)
	a := raftstatetest.Guest(func(a *raftstate.Assignment) { a.Created, a.CleanStop.Term = 7, 5 })
	path := Path(cfg.GuestDir("g"), a.Spec, 0)
	err := errors.Join(Prepare(cfg, a), os.WriteFile(path, make([]byte, 4096), 0o600), diskstate.Write(path, diskstate.Marker{State: diskstate.Current, Term: 5}))
	if err != nil || Read(cfg, a).Modified {
		t.Fatalf("an untouched disk counts as modified: %v", err)
	}
	if err := os.Chtimes(path, time.Time{}, time.Now().Add(time.Minute)); err != nil || !Read(cfg, a).Modified {
		t.Errorf("a later write goes unnoticed: %v", err)
	}
}

// `guest import` tells the operator to copy the source's variables, by which time the second copy may have been made.
func TestVariablesReplacedBeforeTheFirstStart(t *testing.T) {
	cfg := hostConfig(t)
	a := raftstatetest.Guest(func(a *raftstate.Assignment) {
		a.Created, a.Term, a.CopyTerms, a.CleanStop.Term, a.Spec.Firmware, a.Spec.Disks = 7, 1, 1, 1, raftstate.FirmwareUEFI, nil
	})
	path := Path(cfg.GuestDir("g"), a.Spec, 0)
	replace := func() error {
		return errors.Join(os.WriteFile(path, make([]byte, 528<<10), 0o600), os.Chtimes(path, time.Time{}, time.Now().Add(time.Minute)))
	}
	err := errors.Join(Prepare(cfg, a), replace(), diskstate.Write(path, diskstate.Marker{State: diskstate.Current, Term: 1}))
	if err != nil || !Read(cfg, a).Modified {
		t.Errorf("the second copy still counts: %v", err)
	}
	if err := Prepare(cfg, a); err != nil || Read(cfg, a).Modified {
		t.Errorf("the variables are not extended: %v", err)
	}
	if a.CopyTerms = 0; replace() != nil || Prepare(cfg, a) == nil {
		t.Error("a guest that has run accepts a truncated file")
	}
}
