package durable

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestSequentialWritesLeaveThePageCache(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "disk"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	const size = 2 * maxUnsyncedBytes // two flushes even on the slowest storage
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

func TestFlusherFillsItsBatch(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "f"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	w := Flusher{Batch: 4 * WritebackBytes}
	for i := 1; i <= 4; i++ {
		if err := w.Wrote(f, WritebackBytes); err != nil || (w.pending == 0) != (i == 4) {
			t.Errorf("write %d: %d bytes are not flushed, %v", i, w.pending, err)
		}
	}
}
