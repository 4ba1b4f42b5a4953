package store

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/blockfile"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

// busyDisk behaves as if a large write were always in flight.
func busyDisk(t *testing.T, dir string) *Disk {
	d, err := OpenDisk(t.Context(), filepath.Join(dir, filepath.Base(t.Name())), 16<<20, false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	d.direct.large.Add(1)
	return d
}

// bytesRead counts this process's reads from devices.
func bytesRead() int64 {
	var u unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &u)
	return u.Inblock * 512
}

// writeAndVerify reports whether the write bypassed the page cache.
func writeAndVerify(t *testing.T, d *Disk, p []byte, offset int64) (direct bool) {
	t.Helper()
	d.direct.paused.Store(false) // the machine may be slow
	_, err := d.WriteAt(p, offset)
	got := make([]byte, len(p))
	before := bytesRead()
	if _, readErr := d.ReadAt(got, offset); readErr != nil || !bytes.Equal(got, p) {
		t.Errorf("%d bytes at %d do not read back: %v", len(p), offset, readErr)
	}
	_, readErr := d.file.ReadAt(got, offset)
	if err = errors.Join(err, readErr); err != nil || !bytes.Equal(got, p) {
		t.Errorf("%d bytes at %d do not read back through the page cache: %v", len(p), offset, err)
	}
	return bytesRead()-before >= int64(len(p))
}

func TestDirectIO(t *testing.T) {
	const size = directMinBytes
	xfs := loopdev.MountDevice(t, loopdev.New(t, 320<<20, 4096), "xfs")
	data := func(v, n int) []byte { return bytes.Repeat([]byte{byte(v)}, n) }

	t.Run("choice", func(t *testing.T) {
		d := busyDisk(t, xfs)
		if !writeAndVerify(t, d, data(1, size), 0) {
			t.Error("a large concurrent write is buffered")
		}
		if writeAndVerify(t, d, data(2, size), 512) || writeAndVerify(t, d, data(3, size+512), 0) ||
			writeAndVerify(t, d, data(4, size+1)[1:], 0) || writeAndVerify(t, d, data(5, size/2), 0) {
			t.Error("a misaligned or small write is direct")
		}
		d.direct.block = 512 // which the kernel refuses
		if writeAndVerify(t, d, data(6, size), 512) || !d.direct.paused.Load() {
			t.Error("direct writes continue after EINVAL")
		}
		if d.direct.large.Add(-1); writeAndVerify(t, d, data(7, size), 0) {
			t.Error("a lone write is direct")
		}
		if writeAndVerify(t, busyDisk(t, loopdev.Mount(t, "ext4", 32<<20)), data(8, size), 0) {
			t.Error("a write to ext4 is direct")
		}
	})

	t.Run("reads", func(t *testing.T) {
		d, p := busyDisk(t, xfs), data(1, size)
		if _, err := d.WriteAt(p, 0); err != nil {
			t.Fatal(err)
		}
		fromDevice := func(r io.ReaderAt) bool {
			d.direct.paused.Store(false)
			before := bytesRead()
			if _, err := r.ReadAt(p, 0); err != nil {
				t.Fatal(err)
			}
			return bytesRead()-before >= size
		}
		cachestat := unix.Cachestat(uint(d.file.Fd()), &unix.CachestatRange{}, &unix.Cachestat_t{}, 0) == nil
		if !fromDevice(d) || fromDevice(d.file) != cachestat || fromDevice(d) {
			t.Error("only the uncached read must be direct, and only on a kernel with cachestat")
		}
	})

	// A scrub or backup reads through the page cache, and small writes dirty the neighbouring pages.
	t.Run("coherence", func(t *testing.T) {
		const writers, stride = 8, size + page
		d := busyDisk(t, xfs)
		var reader sync.WaitGroup
		var stop atomic.Bool
		reader.Go(func() {
			for all := make([]byte, writers*stride); !stop.Load(); {
				_, _ = d.file.ReadAt(all, 0)
			}
		})
		defer reader.Wait()
		defer stop.Store(true)
		clone, err := os.Create(d.Name() + ".clone")
		if err != nil {
			t.Fatal(err)
		}
		defer clone.Close()
		for round := range 10 {
			if err := unix.IoctlFileClone(int(clone.Fd()), int(d.file.Fd())); err != nil {
				t.Fatal(err)
			}
			var all sync.WaitGroup
			for i := range int64(writers) {
				all.Go(func() {
					writeAndVerify(t, d, data(255, 512), i*stride)
					writeAndVerify(t, d, data(round+1, size), i*stride)
				})
				all.Go(func() { writeAndVerify(t, d, data(round+1, page), i*stride+size) })
			}
			all.Wait()
			got := make([]byte, writers*stride)
			if _, err := clone.ReadAt(got, 0); errors.Join(err, d.Sync()) != nil || !bytes.Equal(got, data(round, len(got))) {
				t.Fatalf("the reflink of round %d is wrong, or the fsync failed: %v", round, err)
			}
		}
	})

	// The replica gets exactly the bytes that a failed write reports.
	t.Run("full", func(t *testing.T) {
		d := busyDisk(t, xfs)
		writeAndVerify(t, d, data(1, size), 0)
		filler, err := os.Create(d.Name() + ".filler")
		if err != nil {
			t.Fatal(err)
		}
		defer filler.Close()
		for at := int64(0); unix.Fallocate(int(filler.Fd()), 0, at, 1<<20) == nil; {
			at += 1 << 20
		}
		d.direct.paused.Store(false)
		p := data(2, int(d.Size()))
		n, err := d.WriteAt(p, 0)
		if _, readErr := d.ReadAt(p, 0); readErr != nil || !blockfile.IsNoSpace(err) || !bytes.Equal(p[:n], data(2, n)) || bytes.Contains(p[n:], []byte{2}) {
			t.Errorf("%d bytes are reported and %d have landed: %v, %v", n, bytes.Count(p, []byte{2}), err, readErr)
		}
	})
}
