package snapshotstore

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/fsproxy"
	"github.com/pollux-ha/pollux/storage/reflink"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

func value[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func punch(f *os.File, offset int64) {
	check(unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, blockBytes))
}

func TestVerifyReflink(t *testing.T) {
	for _, kind := range []string{"xfs", "btrfs"} {
		t.Run(kind, func(t *testing.T) { testVerify(t, loopdev.Mount(t, kind, 512<<20)) })
	}
}

func testVerify(t *testing.T, top string) {
	const size, data = 64<<40 - 512, 8 << 20
	spec := raftstate.Spec{Disks: []raftstate.DiskSpec{{SizeBytes: size}}}
	live := value(os.Create(filepath.Join(top, "live")))
	defer live.Close()
	for at := int64(0); at < data; at += blockBytes {
		value(live.WriteAt(bytes.Repeat([]byte{1}, blockBytes), at))
	}
	take := func() string {
		dir := value(os.MkdirTemp(top, ""))
		check(disks.Create(t.Context(), dir+"/g-disk0.raw", spec, 0, backupstore.Raw{File: live, Bytes: size}, func(int64) {}))
		check(WriteManifest(dir, "g", backupstore.Description{Spec: spec}))
		return dir
	}
	expect := func(what, path string, damaged bool, read int64, siblings ...string) restorepoint.Point {
		t.Helper()
		dir := value(fsproxy.OpenLocal(path))
		defer dir.Close()
		v := &verifier{Reflink: value(OpenReflink(dir, "g")), ctx: t.Context(), progress: func(int64, int64) {}}
		defer v.Close()
		v.findBase(siblings)
		defer v.setBase(nil)
		err := v.run()
		p := ScanReflink(dir, path, "g")[0]
		if errors.Is(err, backupstore.ErrDamaged) != damaged || (p.Damage != "") != damaged || p.Verified.IsZero() || v.read["disk0"] != read {
			t.Errorf("%s: read %d bytes, want %d: %v: %+v", what, v.read["disk0"], read, err, p)
		}
		return p
	}
	// rot changes data without a trace in the file's times.
	rot := func(dir string, change func(*os.File)) {
		f := value(os.OpenFile(dir+"/g-disk0.raw", os.O_WRONLY, 0))
		defer f.Close()
		before := value(f.Stat()).ModTime()
		change(f)
		check(errors.Join(f.Sync(), os.Chtimes(f.Name(), before, before)))
	}
	loses := func(path string, offset int64) {
		t.Helper()
		dir := value(fsproxy.OpenLocal(path))
		defer dir.Close()
		r := value(OpenReflink(dir, "g"))
		defer r.Close()
		s, kept := &backupstore.Salvage{Source: value(r.Checked("disk0"))}, 0
		check(backupstore.Walk(t.Context(), s, func(b []byte, _ int64) error { kept += len(b); return nil }, func(int64) {}))
		if lost := s.Lost(9); len(lost) != 1 || lost[0].Offset != offset || lost[0].Bytes != blockBytes || kept != data-blockBytes-512 {
			t.Errorf("a salvage keeps %d bytes and loses %v", kept, lost)
		}
	}
	one := take()
	first := expect("the first", one, false, data)
	punch(live, 1<<20)
	value(live.WriteAt([]byte{2}, size-1))
	two := take()
	if p := expect("the second", two, false, 2*blockBytes, one); !p.Verified.Equal(first.Verified) {
		t.Errorf("shared blocks were read at %v, not at %v", first.Verified, p.Verified)
	}
	expect("inherited checksums", two, false, data)

	check(os.WriteFile(one+"/"+verificationFile, value(json.Marshal(verification{Time: time.Now().Add(-2 * restorepoint.VerifyInterval)})), 0o600))
	three := take()
	expect("a base that is due", three, false, data+2*blockBytes, one)
	check(os.Chtimes(three+"/g-disk0.raw", time.Time{}, time.Unix(1, 0)))
	expect("touched", three, false, data, two)
	rot(three, func(f *os.File) { punch(f, 0) })
	expect("a lost block", three, true, data-blockBytes)
	loses(three, 0)

	for _, dir := range []string{one, two} {
		rot(dir, func(f *os.File) { value(f.WriteAt([]byte{3}, 7<<20)) })
	}
	expect("a flipped bit", one, true, 7<<20)
	expect("the same in a sibling", two, true, 0, one)
	loses(two, 7<<20)
	expect("only damaged siblings", take(), false, data, one, two, three)

	unverified := take()
	check(os.Chtimes(unverified+"/g-disk0.raw", time.Time{}, time.Unix(1, 0)))
	expect("modified before it had checksums", unverified, true, 0)
	check(os.Truncate(unverified+"/g-disk0.raw", 1))
	if _, err := CheckReflink(t.Context(), unverified, nil); !errors.Is(err, backupstore.ErrDamaged) {
		t.Errorf("truncated: %v", err)
	}
}

func TestFirmwareVariablesStayUnshared(t *testing.T) {
	dir, spec := loopdev.Mount(t, "xfs", 512<<20), raftstate.Spec{Firmware: "uefi", Disks: []raftstate.DiskSpec{{SizeBytes: 1 << 20}}}
	for i, d := range spec.AllDisks() {
		name, size := disks.Name(spec, i), int64(d.SizeBytes)
		live := value(os.Create(disks.Path(dir, spec, i)))
		defer live.Close()
		value(live.Write(bytes.Repeat([]byte{1}, int(size))))
		check(disks.Create(t.Context(), dir+"/vars-"+name+".raw", spec, i, backupstore.Raw{File: live, Bytes: size}, func(int64) {}))
		if shared := value(reflink.SharedBytes(live, size)); (shared == 0) != (name == "vars") {
			t.Errorf("%s shares %d bytes", name, shared)
		}
	}
}

func TestReportOmitsOlderSnapshots(t *testing.T) {
	s := &Store{}
	for i := range 289 {
		for _, guest := range []string{"h", "g"} {
			s.add(Entry{Snapshot: hostinfo.Snapshot{Guest: guest, Name: fmt.Sprint(i), Time: time.Unix(int64(i), 0), Planned: i > 0, Reflink: true}})
		}
		s.Report()
	}
	s.drop(hostinfo.Snapshot{Guest: "g", Name: "288"})
	var got []string
	for _, n := range hostinfo.SnapshotsOf(s.Report(), "g", 0) {
		got = append(got, fmt.Sprint(n.Name, "+", n.Older))
	}
	if !slices.Equal(got, []string{"0+0", "282+281", "283+0", "284+0", "285+0", "286+0", "287+0"}) {
		t.Error(got)
	}
}

func TestSnapshotOfADamagedDiskIsSuspect(t *testing.T) {
	path, spec := t.TempDir(), raftstate.Spec{Disks: []raftstate.DiskSpec{{SizeBytes: blockBytes}}}
	check(disks.Create(t.Context(), path+"/g-disk0.raw", spec, 0, backupstore.Raw{}, func(int64) {}))
	check(WriteManifest(path, "g", backupstore.Description{Spec: spec, Suspect: "disk0.raw"}))
	dir := value(fsproxy.OpenLocal(path))
	defer dir.Close()
	if p := ScanReflink(dir, path, "g")[0]; !p.Suspect() {
		t.Errorf("%+v", p)
	}
}

// outageDir fails all reads of disks until a time.
type outageDir struct {
	fsproxy.Dir
	until time.Time
}

type outageFile struct {
	fsproxy.File
	until time.Time
}

func (d outageDir) OpenFile(name string, flag int, perm os.FileMode) (fsproxy.File, error) {
	f, err := d.Dir.OpenFile(name, flag, perm)
	if filepath.Ext(name) == ".raw" {
		f = outageFile{f, d.until}
	}
	return f, err
}

func (f outageFile) ReadAt(p []byte, off int64) (int, error) {
	if time.Now().Before(f.until) {
		return 0, unix.EIO
	}
	return f.File.ReadAt(p, off)
}

func TestAnOutageDoesNotDamageASnapshot(t *testing.T) {
	path := t.TempDir()
	check(os.WriteFile(path+"/g-disk0.raw", bytes.Repeat([]byte{1}, blockBytes), 0o600))
	check(WriteManifest(path, "g", backupstore.Description{Spec: raftstate.Spec{Disks: []raftstate.DiskSpec{{SizeBytes: blockBytes}}}}))
	dir := value(fsproxy.OpenLocal(path))
	defer dir.Close()
	synctest.Test(t, func(t *testing.T) {
		for _, lasts := range []time.Duration{time.Hour, 3 * time.Second} {
			err := VerifyReflink(t.Context(), outageDir{dir, time.Now().Add(lasts)}, "g", nil, func(int64, int64) {})
			p, long := ScanReflink(dir, path, "g")[0], lasts == time.Hour
			if backupstore.IsUnreadable(err) != long || p.Verified.IsZero() != long || !p.Intact() {
				t.Errorf("an outage of %v: %v: %+v", lasts, err, p)
			}
		}
	})
}
