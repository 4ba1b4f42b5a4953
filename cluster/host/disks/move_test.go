package disks

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/storage/space"
	"github.com/pollux-ha/pollux/storage/volume"
)

// storageRig is a guest with a current, sparse disk of 4 TiB, on a host with two named storage directories.
type storageRig struct {
	*testing.T
	cfg  *config.Config
	a    raftstate.Assignment
	path string
}

const sparseBytes = 4 << 40

func (r storageRig) must(errs ...error) {
	r.Helper()
	if err := errors.Join(errs...); err != nil {
		r.Fatal(err)
	}
}

func newStorageRig(t *testing.T, storage string) storageRig {
	r := storageRig{T: t, cfg: hostConfig(t), a: deviceGuest()}
	r.cfg.Storage = map[string]string{"fast": t.TempDir(), "bulk": t.TempDir()}
	for _, dir := range r.cfg.Storage {
		r.must(os.WriteFile(filepath.Join(dir, volume.Marker), nil, 0o600))
	}
	r.a.Spec.Disks, r.path = []raftstate.DiskSpec{{SizeBytes: sparseBytes, Storage: storage}}, ownPath(r.cfg.GuestDir(r.a.Guest), 0)
	r.must(Prepare(r.cfg, r.a), Allocate(r.cfg, r.a))
	f, err := os.OpenFile(r.path, os.O_WRONLY|os.O_CREATE, 0o600)
	r.must(err)
	_, err = f.WriteAt([]byte("data"), sparseBytes/2)
	r.must(err, f.Truncate(sparseBytes), f.Close(), os.Chtimes(r.path, time.Time{}, time.Unix(1e9, 7)), diskstate.Write(r.path, diskstate.Marker{State: diskstate.Current, Term: 4}))
	return r
}

// wantOn wants the disk unchanged, and no other copy of it.
func (r storageRig) wantOn(storage string) {
	r.Helper()
	f, err := os.Open(r.path)
	r.must(err)
	defer f.Close()
	data := make([]byte, 4)
	f.ReadAt(data, sparseBytes/2)
	if info, _ := f.Stat(); string(data) != "data" || info.Size() != sparseBytes || space.Allocated(info) > 1<<20 || !info.ModTime().Equal(time.Unix(1e9, 7)) {
		r.Errorf("the disk holds %q: %+v", data, info)
	}
	if got, d, left := r.cfg.StorageOf(r.path), Read(r.cfg, r.a), LeftByMoves(filepath.Dir(r.path)); got != storage || d.State != "current" || left != nil {
		r.Errorf("on %q instead of %q, %+v, beside %v", got, storage, d, left)
	}
	for name, dir := range r.cfg.Storage {
		if files, _ := filepath.Glob(dir + "/*/*/*.raw"); len(files) > 1 || (len(files) == 1) != (name == storage) {
			r.Errorf("%s has %v", name, files)
		}
	}
}

func TestAnInterruptedMoveLeavesOneWholeDisk(t *testing.T) {
	for _, way := range [][2]string{{"default", "bulk"}, {"bulk", "fast"}, {"fast", "default"}} {
		for _, end := range []string{"during copy", "after copy", "during switch", "after switch"} {
			t.Run(fmt.Sprint(way, end), func(t *testing.T) {
				r, want := newStorageRig(t, way[0]), way[0]
				m, err := NewMove(r.cfg, r.a, 0, way[1])
				r.must(err)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if end == "during copy" {
					cancel()
				}
				if err := m.Copy(ctx, func(int64, int64) {}); !errors.Is(err, ctx.Err()) {
					t.Fatal(err)
				}
				if old, owns := volume.Of(r.path); end == "during switch" && owns {
					r.must(os.Symlink(old.Path(), r.path+sourceSuffix))
				} else if end == "after switch" {
					r.must(m.Switch())
					want = way[1]
				}
				r.must(CleanMoves(filepath.Dir(r.path)))
				r.wantOn(want)
			})
		}
	}
}

func TestAMoveKeepsAnOperatorsFile(t *testing.T) {
	r, own := newStorageRig(t, ""), filepath.Join(t.TempDir(), "own.raw")
	r.must(os.Rename(r.path, own), os.Symlink(own, r.path))
	m, err := NewMove(r.cfg, r.a, 0, "bulk")
	r.must(err)
	r.must(m.Copy(t.Context(), func(int64, int64) {}), m.Switch(), m.Clean())
	r.wantOn("bulk")
	if _, err := os.Stat(own); err != nil || m.KeptTarget != own {
		t.Errorf("keeps %q: %v", m.KeptTarget, err)
	}
}

func TestUnmountedStorageIsNotALostDisk(t *testing.T) {
	r := newStorageRig(t, "bulk")
	dir := r.cfg.Storage["bulk"]
	r.must(os.Rename(dir, dir+".away"), os.Mkdir(dir, 0o700))
	_, plugErr := OpenNew(r.cfg, filepath.Dir(r.path), 1, r.a.Spec.Disks[0])
	_, moveErr := NewMove(r.cfg, r.a, 0, "fast")
	_, stageErr := stageAll(r.cfg, r.a, "new")
	for i, err := range []error{errors.New(Read(r.cfg, r.a).ReadError), Prepare(r.cfg, r.a), plugErr, moveErr, stageErr, volume.Remove(r.path)} {
		if err == nil || !strings.Contains(err.Error(), "not mounted") {
			t.Errorf("%d: %v", i, err)
		}
	}
	r.must(os.Remove(dir)) // so it is still empty

	r.cfg.Storage["bulk"] = dir + ".away"
	r.must(volume.Relocate(filepath.Dir(r.path), []string{dir + ".away"}, false))
	r.wantOn("bulk")

	// After a drive was replaced, the new file must not pass for the current disk.
	r.must(os.RemoveAll(filepath.Join(dir+".away", volume.Guests)))
	for range 2 {
		if d := Read(r.cfg, r.a); !d.Lost || d.State != "inconsistent" {
			t.Errorf("%+v", d)
		}
		r.must(Prepare(r.cfg, r.a), Allocate(r.cfg, r.a))
	}
}
