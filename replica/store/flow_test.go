package store

import (
	"bytes"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// A replica whose disks are slower than the link takes so much of a synchronization, and no more.
func TestInitialSyncIsBounded(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		s := open(t, config(dir))
		if err := s.BeginResync(5); err != nil {
			t.Fatal(err)
		}
		slow := make(chan struct{})
		s.w.submit(func() error { <-slow; return nil })
		const epochs, size = 200, 1 << 20
		writes := []checkpoint.DiskWrite{{Data: make([]byte, size)}}
		var taken atomic.Int64
		go func() {
			for e := raftstate.Epoch(1); e <= epochs; e++ {
				r, err := s.Reserve(writes, true)
				if err != nil {
					t.Error(err)
					return
				}
				s.Commit(r, 5, e, true)
				taken.Add(size)
			}
		}()
		synctest.Wait()
		if n := taken.Load(); n < maxDirectBytes || n > maxDirectBytes+2*size {
			t.Errorf("%d MiB wait for the disks, not %d", n>>20, maxDirectBytes>>20)
		}
		close(slow)
		synctest.Wait()
		if n := taken.Load(); n != epochs*size {
			t.Errorf("%d MiB of %d were taken", n>>20, epochs*size>>20)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
}

// Buffers are recycled only once they are on the disk.
func TestQueuedWritesKeepTheirBuffers(t *testing.T) {
	t.Run("sync", func(t *testing.T) { queueChunks(t, true) })
	t.Run("journal", func(t *testing.T) { queueChunks(t, false) })
}

func queueChunks(t *testing.T, syncing bool) {
	cfg := config(t.TempDir())
	cfg.JournalBytes = 4 << 20
	s := open(t, cfg)
	defer s.Close()
	if syncing {
		if err := s.BeginResync(5); err != nil {
			t.Fatal(err)
		}
	}
	slow := make(chan struct{})
	s.w.submit(func() error { <-slow; return nil })
	const epochs = 4
	content := func(e int) []byte { return bytes.Repeat([]byte{byte(e + 1)}, platform.ChunkBytes) }
	for e := range epochs {
		data := platform.NewChunk(platform.ChunkBytes)
		copy(data, content(e))
		r, err := s.Reserve([]checkpoint.DiskWrite{{Offset: int64(e * len(data)), Data: data}}, syncing)
		if err != nil {
			t.Fatal(err)
		}
		s.Commit(r, 5, raftstate.Epoch(e+1), syncing)
	}
	close(slow)
	if err := s.w.do(func() error { return nil }); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, platform.ChunkBytes)
	for e := range epochs {
		if _, err := s.Disks()[0].ReadAt(got, int64(e*len(got))); err != nil || !bytes.Equal(got, content(e)) {
			t.Errorf("the disk lacks the write of epoch %d: %v", e+1, err)
		}
	}
}
