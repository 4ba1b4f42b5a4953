package durable

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestSequentialWritesLeaveThePageCache(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "disk"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	const size = 2 * steadyBytes // two flushes even on the slowest storage
	piece := bytes.Repeat([]byte{1}, 256<<10)
	var w Flusher
	for at := int64(0); at < size; at += int64(len(piece)) {
		if _, err := f.WriteAt(piece, at); err != nil {
			t.Fatal(err)
		}
		if err := w.WroteAt(f, at, len(piece)); err != nil {
			t.Fatal(err)
		}
	}
	var fs unix.Statfs_t
	var cache unix.Cachestat_t
	if unix.Fstatfs(int(f.Fd()), &fs) == nil && fs.Type != unix.TMPFS_MAGIC && // which has only the cache
		unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{Len: size}, &cache, 0) == nil { // Linux 6.5
		if cached := int(cache.Cache) * os.Getpagesize(); cached > size*3/4 {
			t.Errorf("%d of %d bytes are still cached", cached, size)
		}
	}
	if all, err := os.ReadFile(f.Name()); err != nil || bytes.Count(all, []byte{1}) != size {
		t.Errorf("data was lost: %v", err)
	}
}

func TestQuickFlushesBecomeRare(t *testing.T) {
	batch, flushes := 0, 0
	for written := 0; written < 512<<20; written += batch {
		batch, flushes = nextBatch(batch, time.Millisecond), flushes+1
	}
	if flushes > 70 {
		t.Errorf("%d flushes for 512 MiB", flushes)
	}
	for range 4 {
		batch = nextBatch(batch, 5*time.Millisecond)
	}
	if batch > writebackBytes {
		t.Errorf("%d bytes between flushes that delay guests", batch)
	}
}
