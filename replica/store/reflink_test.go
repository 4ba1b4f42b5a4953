package store

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/reflink"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

// reflinkRig is a replica with one disk, and the daemon's part of a reflink snapshot.
type reflinkRig struct {
	File
	tb     testing.TB
	s      *Store
	disk   *Disk
	epoch  raftstate.Epoch
	cloner reflink.Cloner
	piece  func() // called before each one
}

func newReflinkRig(tb testing.TB, dir string, size int64) *reflinkRig {
	cfg := config(dir)
	cfg.Disks[0].Size, cfg.JournalBytes = size, 256<<20
	s, err := Open(tb.Context(), cfg)
	r := &reflinkRig{tb: tb, s: s, piece: func() {}}
	r.must(err)
	tb.Cleanup(func() { s.Close() })
	r.disk = s.Disks()[0]
	return r
}

func (r *reflinkRig) must(err error) {
	if r.tb.Helper(); err != nil {
		r.tb.Fatal(err)
	}
}

func (r *reflinkRig) Identify(int, uint64) error { return nil }

func (r *reflinkRig) Clone(_ int, offset, end int64) (int64, error) {
	r.piece()
	return r.cloner.Piece(r.File.File, r.disk.file, offset, end)
}

func (r *reflinkRig) Data(data []byte, offset int64) error {
	_, err := r.WriteAt(data, offset)
	return err
}

func (r *reflinkRig) snapshot(o BackupOptions) (err error) {
	if r.File.File, err = os.CreateTemp(filepath.Dir(r.disk.Name()), "snapshot"); err != nil {
		return err
	}
	defer r.Close()
	o.Cloner = r
	_, err = r.s.Backup(r.tb.Context(), []Target{r}, o)
	return err
}

func (r *reflinkRig) commit(writes ...checkpoint.DiskWrite) {
	reserved, err := r.s.Reserve(writes, false)
	r.must(err)
	r.epoch++
	r.s.Commit(reserved, 5, r.epoch, false)
}

func (r *reflinkRig) randomWrite(n int) checkpoint.DiskWrite {
	return checkpoint.DiskWrite{Offset: rand.Int64N(r.disk.Size()-int64(n)) &^ 4095, Data: bytes.Repeat([]byte{byte(rand.Int())}, n)}
}

// frozenImage is a Frozen whose point in time is followed by more writes.
type frozenImage struct {
	image  []byte
	freeze func() error
}

func (f *frozenImage) Freeze() error { return f.freeze() }
func (f *frozenImage) Thaw() error   { return nil }
func (f *frozenImage) ReadDisk(_ int, p []byte, offset int64) error {
	copy(p, f.image[offset:])
	return nil
}

func TestReflinkSnapshot(t *testing.T) {
	const size = 36<<20 + 512
	for _, kind := range []string{"xfs", "btrfs"} {
		r := newReflinkRig(t, loopdev.Mount(t, kind, 1<<30), size)
		// Each piece waits for an epoch, so the guest outruns the snapshot, which must hold no lock in between.
		write := func() {
			trim := checkpoint.DiskWrite{Offset: r.randomWrite(1 << 20).Offset, Zeros: 1 << 20, Unmap: true}
			r.commit(trim, r.randomWrite(4096), r.randomWrite(256<<10), checkpoint.DiskWrite{Offset: size - 512, Data: r.randomWrite(512).Data})
			r.must(r.s.Applied()())
		}
		want := &frozenImage{}
		want.freeze = func() (err error) {
			want.image, err = os.ReadFile(r.disk.Name())
			write()
			return err
		}
		for _, o := range []BackupOptions{{After: want.freeze}, {Frozen: want}} {
			pieces := 0
			r.piece = func() {
				if pieces++; pieces == 2 { // enough for a second round
					_, err := r.disk.WriteAt(r.randomWrite(33<<20).Data, 0)
					r.must(err)
				}
				write()
			}
			r.must(r.snapshot(o))
			if got, _ := os.ReadFile(r.Name()); !bytes.Equal(got, want.image) {
				t.Errorf("%s, with memory %t: the snapshot is not the disk at its point in time", kind, o.Frozen != nil)
			}
		}
		r.piece = func() { r.must(takeOver(r.s, 6, r.epoch)) } // a switchover
		r.must(r.snapshot(BackupOptions{}))
		pieces := 0
		r.piece = func() { pieces++; r.s.PrepareFlush() }
		if err := r.snapshot(BackupOptions{}); !errors.Is(err, errFailover) || pieces != 1 {
			t.Errorf("%s: a failover ends the snapshot after %d pieces with %v", kind, pieces, err)
		}
	}
}

// BenchmarkReflink snapshots a 2 GiB disk while its replica commits a write every two milliseconds. It reports the longest
// acknowledgement and the longest disk part of a failover: idle, during a snapshot, and during a deletion.
func BenchmarkReflink(b *testing.B) {
	for _, kind := range []string{"xfs", "btrfs"} {
		for _, writes := range []int{0, 20000} {
			b.Run(fmt.Sprintf("%s/aged=%d", kind, writes), func(b *testing.B) {
				r := newReflinkRig(b, loopdev.Mount(b, kind, 6<<30), 2<<30)
				r.age(writes)
				worst := map[string]time.Duration{}
				measure := func(name string, fn func()) {
					began := time.Now()
					fn()
					worst[name] = max(worst[name], time.Since(began))
				}
				// during commits epochs until work ends, or else fails over after some.
				during := func(name string, failover bool, work func() error) {
					done := make(chan error, 1)
					go func() { done <- work() }()
					for n := 0; len(done) == 0 && (!failover || n < 5); n++ {
						w := r.randomWrite(4096)
						measure("ack-"+name, func() { r.commit(w) })
						time.Sleep(2 * time.Millisecond) // the guest's write rate
					}
					if failover {
						measure("failover-"+name, func() { r.s.PrepareFlush(); r.must(takeOver(r.s, raftstate.Term(r.epoch), r.epoch)) })
					}
					if err := <-done; !errors.Is(err, errFailover) {
						r.must(err)
					}
				}
				snapshot := func() error { return r.snapshot(BackupOptions{}) }
				for b.Loop() {
					measure("snapshot", func() { during("snapshot", false, snapshot) })
					r.must(r.s.Flush())
					during("delete", true, func() error {
						defer time.Sleep(20 * time.Millisecond) // at least as long as the idle window
						f, err := os.OpenFile(r.Name(), os.O_RDWR, 0)
						defer reflink.Release(f)
						return errors.Join(err, os.Remove(r.Name()))
					})
					during("snapshot", true, snapshot)
					during("idle", true, func() error { time.Sleep(20 * time.Millisecond); return nil }) // the baseline
				}
				during("idle", false, func() error { time.Sleep(worst["snapshot"]); return nil }) // a baseline of equal length
				r.must(r.s.Flush())
				f, err := os.Create(r.Name() + ".whole")
				r.must(err)
				defer f.Close()
				measure("one-call", func() { r.must(unix.IoctlFileClone(int(f.Fd()), int(r.disk.file.Fd()))) })
				for name, d := range worst {
					b.ReportMetric(d.Seconds()*1000, name+"-ms")
				}
			})
		}
	}
}

// age fills the disk, and fragments it with random writes after a snapshot.
func (r *reflinkRig) age(writes int) {
	data := r.randomWrite(1 << 20).Data
	for at := int64(0); at < r.disk.Size(); at += 1 << 20 {
		_, err := r.disk.WriteAt(data, at)
		r.must(err)
	}
	r.must(r.snapshot(BackupOptions{}))
	r.must(unix.Fadvise(int(r.disk.file.Fd()), 0, 0, unix.FADV_DONTNEED)) // large folios would merge the writes
	for range writes {
		w := r.randomWrite(4096)
		_, err := r.disk.WriteAt(w.Data, w.Offset)
		r.must(err)
	}
	r.must(r.disk.Sync())
}
