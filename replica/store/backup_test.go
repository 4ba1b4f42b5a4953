package store

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/cbt"
)

// files are those of a backup as it takes them.
func files(to ...*os.File) []Target {
	all := make([]Target, len(to))
	for i, f := range to {
		if f != nil {
			all[i] = File{f}
		}
	}
	return all
}

// twoDisks is a guest with two disks, and files for their backup.
func twoDisks(t *testing.T, size int64) (cfg Config, to []*os.File) {
	t.Helper()
	cfg = config(t.TempDir())
	cfg.Disks = nil
	for _, name := range []string{"disk0.raw", "disk1.raw"} {
		cfg.Disks = append(cfg.Disks, DiskConfig{Path: filepath.Join(filepath.Dir(cfg.Journal), name), Size: size})
		f, err := os.Create(filepath.Join(t.TempDir(), name))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
		to = append(to, f)
	}
	return cfg, to
}

// A guest writes numbers in their order, each to some place on one of two disks, and makes some places zero. A backup that is made meanwhile
// holds all up to one of them, and nothing of what came later.
func TestBackupIsOfOnePointInTime(t *testing.T) {
	const size, places = 24<<20 + 512, 60
	cfg, to := twoDisks(t, size)
	s := open(t, cfg)
	if err := takeOver(s, 5, 0); err != nil {
		t.Fatal(err)
	}
	type place struct{ disk, slot int }
	offset := func(p place) int64 { return int64(p.slot) * (size / places) &^ 511 }
	var log []place // of the numbers from 1 on
	random := rand.New(rand.NewPCG(1, 2))
	write := func() {
		p := place{random.IntN(2), random.IntN(places)}
		log = append(log, p)
		b := make([]byte, 4096) // over the edge of a chunk here and there
		binary.LittleEndian.PutUint64(b, uint64(len(log)))
		if _, err := s.Disks()[p.disk].WriteAt(b, offset(p)); err != nil {
			t.Error(err)
		}
		if len(log)%16 == 0 { // beside the numbers
			if err := s.Disks()[p.disk].Zero(offset(p)+512, 1024, true); err != nil && !errors.Is(err, errors.ErrUnsupported) {
				t.Error(err)
			}
		}
	}
	for range 2000 {
		write()
	}
	before, stop, stopped := len(log), make(chan struct{}), make(chan struct{})
	going := make(chan struct{})
	go func() {
		defer close(stopped)
		for n := 0; ; n++ {
			select {
			case <-stop:
				return
			default:
				write()
			}
			if n == 100 {
				close(going)
			}
		}
	}()
	<-going
	var reportedPercent int64
	_, err := s.Backup(t.Context(), files(to...), BackupOptions{Progress: func(done, all int64) { reportedPercent = done * 100 / all }})
	close(stop)
	<-stopped
	if err != nil {
		t.Fatal(err)
	}
	if reportedPercent != 100 {
		t.Errorf("it has reported %d%%", reportedPercent)
	}
	found := make(map[place]uint64)
	pointInTime := uint64(0)
	for disk, f := range to {
		for slot := range places {
			var b [8]byte
			if _, err := f.ReadAt(b[:], offset(place{disk, slot})); err != nil {
				t.Fatal(err)
			}
			found[place{disk, slot}] = binary.LittleEndian.Uint64(b[:])
			pointInTime = max(pointInTime, found[place{disk, slot}])
		}
	}
	want := make(map[place]uint64)
	for i, p := range log[:pointInTime] {
		want[p] = uint64(i + 1)
	}
	for p, n := range found {
		if n != want[p] {
			t.Fatalf("as of number %d: at %+v is %d, want %d", pointInTime, p, n, want[p])
		}
	}
	if pointInTime < uint64(before) {
		t.Errorf("it is of number %d, and %d were written before it began", pointInTime, before)
	}
	var a, b unix.Stat_t
	if err := errors.Join(unix.Fstat(int(to[0].Fd()), &a), unix.Stat(cfg.Disks[0].Path, &b)); err != nil || a.Size != size {
		t.Errorf("%d bytes, %v", a.Size, err)
	}
	if a.Blocks > b.Blocks+b.Blocks/2+2*places*holeBytes/512 {
		t.Errorf("a sparse disk of %d sectors has a backup of %d", b.Blocks, a.Blocks)
	}
}

// A change just before a backup's point in time is in the backup, even if it leaves no data.
func TestBackupHasTheLastWrites(t *testing.T) {
	cfg, to := twoDisks(t, diskBytes)
	s := open(t, cfg)
	d := s.Disks()[1]
	write := func(text string, at int64) {
		t.Helper()
		if _, err := d.WriteAt([]byte(text), at); err != nil {
			t.Fatal(err)
		}
	}
	write("gone", 0)
	if _, err := s.Backup(t.Context(), files(to...), BackupOptions{Before: func() error {
		write(string(make([]byte, cbt.BlockBytes)), 0)
		write("last", diskBytes-4)
		return nil
	}}); err != nil {
		t.Fatal(err)
	}
	for at, want := range map[int64]string{0: "\x00\x00\x00\x00", diskBytes - 4: "last"} {
		got := make([]byte, 4)
		if _, err := to[1].ReadAt(got, at); err != nil || string(got) != want {
			t.Errorf("at %d: %q, %v, want %q", at, got, err, want)
		}
	}
}

// A backup that can't be had ends with a reason, and the guest writes on.
func TestBackupsThatFail(t *testing.T) {
	cfg, to := twoDisks(t, diskBytes)
	s := open(t, cfg)
	if err := s.BeginResync(5); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Backup(t.Context(), files(to...), BackupOptions{}); !errors.Is(err, ErrInconsistent) {
		t.Errorf("a copy that is being synced: %v", err)
	}
	commit(t, s, 1, false, 0, "")
	if _, err := s.Backup(t.Context(), files(to...), BackupOptions{}); err != nil {
		t.Errorf("right after the last epoch of a resync: %v", err)
	}
	if err := takeOver(s, 6, 1); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Backup(t.Context(), files(to...), BackupOptions{Progress: func(int64, int64) {
		if _, err := s.Backup(t.Context(), files(to...), BackupOptions{}); !errors.Is(err, ErrBackupRunning) {
			t.Errorf("two at once: %v", err)
		}
	}}); err != nil {
		t.Error(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.Backup(ctx, files(to...), BackupOptions{}); !errors.Is(err, context.Canceled) {
		t.Errorf("a request that was cancelled: %v", err)
	}
	closed, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Backup(t.Context(), files(closed, nil), BackupOptions{}); err == nil || !strings.Contains(err.Error(), "disk 0") {
		t.Errorf("a file that takes nothing: %v", err)
	}
	closed.Close()
}

// A write that hangs on one disk delays the other's only briefly. The backup retries, but not for ever.
func TestBackupWhileAWriteHangs(t *testing.T) {
	t.Parallel()
	for _, recovers := range []bool{true, false} {
		cfg, to := twoDisks(t, diskBytes)
		s := open(t, cfg)
		hung, done := s.Disks()[0], make(chan error, 1)
		hung.beginWrite(0, 1, false)
		go func() {
			_, err := s.Backup(t.Context(), files(to...), BackupOptions{})
			done <- err
		}()
		for !s.gate.isClosed() && len(done) == 0 {
			runtime.Gosched()
		}
		if _, err := s.Disks()[1].WriteAt([]byte("y"), 0); err != nil {
			t.Fatal(err)
		}
		if !recovers {
			if err := <-done; !errors.Is(err, errLate) {
				t.Errorf("a disk that never responds: %v", err)
			}
			continue
		}
		_, err := hung.file.WriteAt([]byte("x"), 0)
		hung.endWrite(0, 1, false)
		if err := errors.Join(err, <-done); err != nil {
			t.Fatal(err)
		}
		got := make([]byte, 1)
		if _, err := to[0].ReadAt(got, 0); err != nil || got[0] != 'x' {
			t.Errorf("the backup lacks the last write: %q, %v", got, err)
		}
	}
}

func (g *gate) isClosed() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.closed
}
