package volume

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/tests/loopdev"
)

// host has two registered storage directories, and a stamped disk on bulk.
type host struct {
	*testing.T
	Registry
	link string
}

func (h *host) must(errs ...error) {
	h.Helper()
	if err := errors.Join(errs...); err != nil {
		h.Fatal(err)
	}
}

func newDirectory(t *testing.T) string {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, Marker), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

func newHost(t *testing.T) *host {
	h := &host{T: t, Registry: Registry{StateDir: t.TempDir(), Host: "a", Paths: map[string]string{"bulk": newDirectory(t), "fast": newDirectory(t)}}}
	h.link = filepath.Join(h.StateDir, "guests", "ehr", "disk0.raw")
	h.must(os.MkdirAll(filepath.Dir(h.link), 0o700), h.Configure(), h.register("bulk"), h.register("fast"))
	h.must(Create(h.link, Volume{h.Paths["bulk"], Guests, "ehr", "disk0.raw"}), os.WriteFile(h.link, []byte("data"), 0o600), Stamp(h.link, Owner{Created: 7}))
	return h
}

func (h *host) register(name string) error {
	_, err := h.Register(name, func() { h.must(h.relocate(false)) })
	return err
}

func (h *host) relocate(idle bool) error {
	return Relocate(filepath.Dir(h.link), []string{h.Paths["bulk"]}, idle)
}

func (h *host) copyOf(dir string) string {
	to := h.TempDir()
	h.must(exec.Command("cp", "-a", dir+"/.", to).Run())
	return to
}

func (h *host) exchange(x, y string) {
	h.must(unix.Renameat2(unix.AT_FDCWD, x, unix.AT_FDCWD, y, unix.RENAME_EXCHANGE))
}

func (h *host) advance(closed time.Time) {
	files, err := OpenGeneration(h.link)
	h.must(err)
	g, err := NewGeneration(files)
	h.must(err)
	h.must(g.Advance(closed), g.Close())
}

func (h *host) wantError(err error, text string) {
	h.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		h.Errorf("got %v, want an error with %q", err, text)
	}
}

func (h *host) wantMismatch(want bool) {
	h.Helper()
	if err := Verify(h.link); errors.Is(err, ErrMismatch) != want || !want && err != nil {
		h.Errorf("Verify: %v, want a mismatch: %t", err, want)
	}
}

func TestAnEarlierCopyDoesNotMatch(t *testing.T) {
	h := newHost(t)
	old := h.copyOf(h.Paths["bulk"])
	h.advance(time.Time{})
	h.exchange(old, h.Paths["bulk"])
	h.wantMismatch(true)
	h.must(Stamp(h.link, Owner{Created: 8})) // which must not adopt it
	h.wantMismatch(true)
	h.exchange(old, h.Paths["bulk"])
	h.wantMismatch(false)
	h.must(os.Remove(target(h.link) + GenerationSuffix)) // as in a copy from before the first stamp
	h.wantMismatch(true)
	h.must(Restamp(h.link))
	h.wantMismatch(false)
	h.must(os.WriteFile(h.link+GenerationSuffix, []byte("rubbish"), 0o600))
	h.wantMismatch(true)
}

func TestACrashDuringAnAdvance(t *testing.T) {
	h := newHost(t)
	duplicate := h.copyOf(h.Paths["bulk"])
	record, err := os.ReadFile(h.link + GenerationSuffix)
	h.must(err)
	h.advance(time.Time{})
	h.must(os.WriteFile(h.link+GenerationSuffix, record, 0o600))
	h.wantMismatch(false)

	// The duplicate advances from the same record. A counter would give both the same number.
	h.exchange(duplicate, h.Paths["bulk"])
	h.advance(time.Time{})
	h.exchange(duplicate, h.Paths["bulk"])
	h.wantMismatch(true)
}

func TestOnlyAnOlderFileCountsAsReplaced(t *testing.T) {
	h, closed := newHost(t), time.Unix(1e9, 9e8)
	h.advance(closed)
	for shift, replaced := range map[time.Duration]bool{0: false, -time.Second: false, time.Hour: false, -time.Minute: true} {
		h.must(os.Chtimes(h.link, time.Time{}, closed.Add(shift)))
		h.wantMismatch(replaced)
	}
}

func TestAnOperatorsLink(t *testing.T) {
	h, dir := newHost(t), t.TempDir()
	file, moved := filepath.Join(dir, "ehr.img"), filepath.Join(t.TempDir(), "ehr.img")
	h.must(Remove(h.link), os.WriteFile(file, nil, 0o600), os.Symlink(file, h.link), Stamp(h.link, Owner{}))
	old := h.copyOf(dir)
	h.advance(time.Time{})
	h.exchange(old, dir)
	h.wantMismatch(true)
	h.must(os.Rename(file, moved), os.Remove(h.link), os.Symlink(moved, h.link)) // the operator names another file
	h.wantMismatch(false)
}

func TestVerifyDuringAdvances(t *testing.T) {
	h, done := newHost(t), make(chan struct{})
	go func() {
		defer close(done)
		for range 50 {
			h.advance(time.Time{})
		}
	}()
	for running := true; running; h.wantMismatch(false) {
		select {
		case <-done:
			running = false
		default:
		}
	}
}

func TestSwappedAndSharedDirectoriesAreRefused(t *testing.T) {
	h := newHost(t)
	h.exchange(h.Paths["bulk"], h.Paths["fast"])
	h.wantError(h.register("bulk"), "is the directory of storage fast")
	h.wantError(Awaited(h.link), "is not the directory")
	h.wantError(Remove(h.link), "is not the directory")
	h.exchange(h.Paths["bulk"], h.Paths["fast"])
	h.must(h.register("bulk"), Available(h.link))

	_, err := Registry{StateDir: t.TempDir(), Host: "b", Paths: h.Paths}.Register("bulk", nil)
	h.wantError(err, "belongs to host a")

	h.Paths = map[string]string{"archive": h.Paths["bulk"]} // renamed
	h.must(h.Configure(), h.register("archive"), Available(h.link))
}

func TestGivingUpAStorage(t *testing.T) {
	h, empty := newHost(t), newDirectory(t)
	h.exchange(empty, h.Paths["bulk"])
	h.wantError(h.register("bulk"), "pollux storage forget a bulk")
	h.wantError(Awaited(h.link), "is not the directory")
	if h.must(h.Forget("bulk")); !errors.Is(Available(h.link), ErrGone) {
		t.Error(Available(h.link))
	}
	h.exchange(empty, h.Paths["bulk"])
	h.must(h.register("bulk"), Available(h.link), Verify(h.link))

	root := h.Paths["bulk"]
	delete(h.Paths, "bulk")
	h.must(h.Configure(), Available(h.link)) // it is still mounted
	h.exchange(empty, root)
	h.must(Remove(h.link))
	if left, err := Unowned(h.StateDir, empty, ""); len(left) != 1 {
		t.Errorf("the drive has %v: %v", left, err)
	}
}

func TestRelocateFollowsOnlyACurrentCopy(t *testing.T) {
	h := newHost(t)
	old, stale := h.Paths["bulk"], h.copyOf(h.Paths["bulk"])
	h.advance(time.Time{})
	wantIn := func(root string) {
		t.Helper()
		if v, _ := Of(h.link); v.Root != root {
			t.Errorf("the disk is in %s, want %s", v.Root, root)
		}
	}
	h.Paths["bulk"] = stale
	h.must(h.relocate(true), os.Rename(old, old+".away"), h.relocate(true), os.Rename(old+".away", old))
	wantIn(old)

	h.Paths["bulk"] = h.copyOf(old)
	open, err := os.Open(h.link)
	h.must(err, h.relocate(false), unix.Flock(int(open.Fd()), unix.LOCK_EX), h.relocate(true), unix.Flock(int(open.Fd()), unix.LOCK_UN), open.Close())
	wantIn(old)
	h.must(h.relocate(true), Verify(h.link))
	wantIn(h.Paths["bulk"])
}

func TestUnowned(t *testing.T) {
	h := newHost(t)
	root, snapshots := h.Paths["bulk"], t.TempDir()
	lost, _ := Of(h.link)
	// Links count wherever they are: below a linked directory, and among a former member's files.
	h.must(os.Symlink(snapshots, filepath.Join(h.StateDir, "snapshots")))
	for _, dir := range []string{"snapshots/ehr.7/one", "former-1/guests/ehr"} {
		dir = filepath.Join(h.StateDir, dir)
		h.must(os.MkdirAll(dir, 0o700), Create(filepath.Join(dir, "disk0.raw"), Volume{root, Snapshots, "ehr", "disk0.raw"}))
	}
	h.must(os.WriteFile(filepath.Join(root, Guests, "ehr", "notes.txt"), nil, 0o600))
	want := func(volumes ...Volume) {
		t.Helper()
		if got, err := Unowned(h.StateDir, root, ""); err != nil || !slices.Equal(got, volumes) {
			t.Errorf("got %v, %v; want %v", got, err, volumes)
		}
	}
	want()
	h.must(os.Remove(h.link))
	if want(lost); lost.Owner().Created != 7 || lost.OriginalName() != "disk0.raw" {
		t.Errorf("%+v, %s", lost.Owner(), lost.OriginalName())
	}
	open, err := os.Open(lost.Path())
	h.must(err, unix.Flock(int(open.Fd()), unix.LOCK_EX))
	h.wantError(lost.Purge(), "in use")
	h.must(unix.Flock(int(open.Fd()), unix.LOCK_UN), open.Close(), lost.Purge())
	if left, _ := filepath.Glob(lost.Path() + "*"); left != nil {
		t.Errorf("left: %v", left)
	}
}

func TestAFullStorageStaysUsable(t *testing.T) {
	root := loopdev.Tmpfs(t, 1<<20)
	h := &host{T: t, Registry: Registry{StateDir: t.TempDir(), Host: "a", Paths: map[string]string{"bulk": root}}}
	h.link = filepath.Join(h.StateDir, "guests", "ehr", "disk0.raw")
	h.must(os.MkdirAll(filepath.Dir(h.link), 0o700), Create(h.link, Volume{root, Guests, "ehr", "disk0.raw"}), os.WriteFile(h.link, make([]byte, 1<<20), 0o600))
	stamped := func() bool {
		h.must(h.Configure(), h.register("bulk"), Available(h.link), Stamp(h.link, Owner{Created: 7}), Verify(h.link))
		_, exists, _ := readRecord(h.link)
		id, _ := ReadIdentity(root)
		return exists && id.ID != ""
	}
	if stamped() {
		t.Fatal("the storage is not full")
	}
	if h.must(os.Truncate(h.link, 4096)); !stamped() {
		t.Error("it is not adopted once there is space")
	}
}
