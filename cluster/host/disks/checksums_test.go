package disks

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// dataAt is where the disk of a storageRig has data.
const dataAt = sparseBytes / 2

func (r storageRig) openStore() *store.Store {
	r.Helper()
	s, err := store.Open(r.Context(), store.Config{Journal: Journal(filepath.Dir(r.path)), Disks: []store.DiskConfig{{Path: r.path, Size: sparseBytes}}})
	r.must(err)
	r.Cleanup(func() { s.Close() })
	return s
}

// overwrite changes the data behind the store's back, later than all earlier changes.
func (r storageRig) overwrite(text string) {
	f, err := os.OpenFile(r.path, os.O_WRONLY, 0)
	r.must(err)
	defer f.Close()
	for begun, later := time.Now(), false; !later; { // timestamps may be coarse
		_, err = f.WriteAt([]byte(text), dataAt)
		info, statErr := f.Stat()
		r.must(err, statErr)
		later = info.ModTime().After(begun)
	}
}

// rot leaves an undetected block that does not match its checksum. With failing, a write error keeps the checksums from
// being closed, as a crash does.
func (r storageRig) rot(failing bool) {
	s := r.openStore()
	s.Scrub(0, dataAt, cbt.BlockBytes, nil)
	s.TakeBase(checkpoint.BaseID{1})
	r.overwrite("junk")
	if d := s.Disks()[0]; failing {
		r.must(d.Inject(ipc.DiskFault{Kind: ipc.DiskUnwritable, Seconds: 3600}))
		_, _ = d.WriteAt([]byte("lost"), 0)
	}
	_ = s.Close()
	r.must(cbt.RecordExit(Changes(filepath.Dir(r.path)), time.Now()))
}

// wantCorrupt checks whether the guest's next process finds the block bad, and can trust its record of changes.
func (r storageRig) wantCorrupt(corrupt, record bool) {
	r.Helper()
	s := r.openStore()
	s.Scrub(0, dataAt, cbt.BlockBytes, nil)
	if d := s.Disks()[0]; d.Damaged(dataAt, 1, cbt.Corrupt) != corrupt || s.Base().IsZero() == record {
		r.Errorf("damage %v, base %v; want corrupt: %t, a base: %t", d.Damage(), s.Base(), corrupt, record)
	}
	r.must(s.Close())
}

func (r storageRig) copyTo(storage string) *Move {
	r.Helper()
	m, err := NewMove(r.cfg, r.a, 0, storage)
	r.must(err)
	r.must(m.Copy(r.Context(), func(int64, int64) {}))
	return m
}

func (r storageRig) moveTo(storage string) *Move {
	r.Helper()
	m := r.copyTo(storage)
	r.must(m.Switch(), m.Clean())
	return m
}

func TestChecksumsFollowAMove(t *testing.T) {
	for name, move := range map[string]func(r storageRig, to string){
		"moved":          func(r storageRig, to string) { r.moveTo(to) },
		"there and back": func(r storageRig, to string) { from := r.cfg.StorageOf(r.path); r.moveTo(to); r.moveTo(from) },
		"cut before the switch": func(r storageRig, to string) {
			m := r.copyTo(to)
			r.must(cbt.RecordMove(Changes(filepath.Dir(r.path)), r.path, m.CopyPath()), m.Clean())
		},
		"cut after the rename": func(r storageRig, to string) {
			m := r.copyTo(to)
			cache, err := os.OpenFile(r.path+cbt.Suffix, os.O_RDWR, 0)
			r.must(err)
			header := make([]byte, 512)
			_, readErr := cache.ReadAt(header, 0)
			r.must(readErr, m.Switch())
			_, err = cache.WriteAt(header, 0)
			r.must(err, cache.Close(), m.Clean())
		},
	} {
		for _, way := range [][2]string{{"default", "bulk"}, {"bulk", "fast"}, {"fast", "default"}} {
			for _, failing := range []bool{false, true} {
				t.Run(fmt.Sprint(name, way, failing), func(t *testing.T) {
					r := newStorageRig(t, way[0])
					r.rot(failing)
					move(r, way[1])
					r.wantCorrupt(true, true)
					r.wantCorrupt(true, true)
				})
			}
		}
	}
}

func TestAMoveReportsBadBlocks(t *testing.T) {
	r := newStorageRig(t, "")
	r.rot(false)
	m := r.moveTo("bulk")
	raw, err := Open(r.cfg, r.a, 0)
	r.must(err)
	defer raw.File.Close()
	if damage := raw.KnownDamage(); m.Mismatches != 1 || !strings.Contains(damage, "corrupt") {
		t.Errorf("%d mismatches, damage %q", m.Mismatches, damage)
	}
}

func TestAMoveKeepsAnOfflineRepair(t *testing.T) {
	for _, failing := range []bool{false, true} {
		for _, before := range []bool{false, true} {
			t.Run(fmt.Sprint(failing, before), func(t *testing.T) {
				r := newStorageRig(t, "")
				if r.rot(failing); before {
					r.overwrite("mine")
				}
				if r.moveTo("bulk"); !before {
					r.overwrite("mine")
				}
				r.wantCorrupt(false, false)
			})
		}
	}
}

// A backup of a stopped guest can't recover checksums that were left open, and must not drop them.
func TestAnIdleReaderKeepsTheChecksums(t *testing.T) {
	for _, failing := range []bool{false, true} {
		r := newStorageRig(t, "")
		r.rot(failing)
		f, err := os.Open(r.path)
		r.must(err)
		tracker := cbt.OpenIdle(r.path, cbt.StampOf(f, nil))
		if err := tracker.Enable(); (err != nil) != failing {
			t.Errorf("failing %t: %v", failing, err)
		}
		tracker.Close(cbt.Stamp{}) // a power cut
		r.must(f.Close())
		r.wantCorrupt(true, true)
	}
}

func TestACloneHasTheChecksums(t *testing.T) {
	for _, storage := range []string{"", "bulk"} {
		r := newStorageRig(t, storage)
		r.rot(false)
		from, err := Open(r.cfg, r.a, 0)
		r.must(err)
		defer from.File.Close()
		r.a.Guest, r.a.Restored.Term = "clone", 1
		r.path = Path(r.cfg.GuestDir(r.a.Guest), r.a.Spec, 0)
		s, err := Stage(r.cfg, raftstate.Command{Guest: r.a.Guest, ID: "1"})
		r.must(err)
		r.must(s.Write(t.Context(), r.a.Spec, 0, from, func(int64) {}), s.Seal(), s.Install(t.Context(), r.cfg, r.a, func(int64, int64) {}))
		r.wantCorrupt(true, false)
	}
}

// badSectors is a disk that can't read the range [from, to).
type badSectors struct {
	cbt.Disk
	from, to int64
}

func (d badSectors) ReadAt(p []byte, offset int64) (int, error) {
	if offset < d.to && d.from < offset+int64(len(p)) {
		return 0, syscall.EIO
	}
	return d.Disk.ReadAt(p, offset)
}

func TestAMoveOffBadSectors(t *testing.T) {
	const size, at = 4 * maxUnreadableBytes, cbt.BlockBytes + sectorBytes
	data := bytes.Repeat([]byte{1}, size)
	for name, c := range map[string]struct {
		summed bool
		listed cbt.Kind
		bytes  int64
		fails  string
	}{
		"with a checksum":      {summed: true, bytes: sectorBytes},
		"without one":          {bytes: sectorBytes, fails: "without a checksum"},
		"left out by a resync": {summed: true, listed: cbt.Unreadable, bytes: sectorBytes, fails: "start the guest"},
		"storage offline":      {summed: true, bytes: size, fails: "check the storage"},
	} {
		t.Run(name, func(t *testing.T) {
			r, dir := storageRig{T: t}, t.TempDir()
			r.must(os.WriteFile(dir+"/from", data, 0o600))
			from, err := os.Open(dir + "/from")
			to, createErr := os.Create(dir + "/to")
			r.must(err, createErr)
			defer from.Close()
			defer to.Close()
			disk, tracker := backupstore.Raw{File: from, Bytes: size}.Tracked(), cbt.OpenIdle(from.Name(), cbt.StampOf(from, nil))
			defer tracker.Close(cbt.Stamp{})
			if r.must(tracker.Enable()); c.summed {
				r.must(tracker.NewPass(disk, false).Refresh(t.Context(), func() {}))
			}
			if c.listed != 0 {
				tracker.AddDamage(cbt.Damage{Offset: at, Bytes: sectorBytes, Kind: c.listed})
			}
			mismatches, err := copyVerified(t.Context(), to, badSectors{disk, at, at + c.bytes}, tracker, func(int64) {})
			if c.fails != "" {
				if !errors.Is(err, syscall.EIO) || !strings.Contains(err.Error(), c.fails) {
					t.Errorf("%v, want %q", err, c.fails)
				}
				return
			}
			want := bytes.Clone(data)
			clear(want[at:][:sectorBytes])
			got, readErr := io.ReadAll(to)
			r.must(cmp.Or(err, readErr))
			if sum, _ := tracker.Checksum(1); !bytes.Equal(got, want) || mismatches != 1 || sum != cbt.SumOf(data[:cbt.BlockBytes]) {
				t.Errorf("%d mismatches, damage %v, checksum %x", mismatches, tracker.Damage(), sum)
			}
		})
	}
}
