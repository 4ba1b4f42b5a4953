package store

import (
	"os"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"testing"
)

// What a guest writes while its file systems are being frozen is in the backup, also where the replica's disk is behind.
func TestBackupHasWhatIsCommittedWhenItIsNear(t *testing.T) {
	s := open(t, config(t.TempDir()))
	f, err := os.Create(filepath.Join(t.TempDir(), "backup"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var over atomic.Bool
	defer over.Store(true)
	to := make([]Target, len(s.Disks()))
	to[0] = File{f}
	before := func() error {
		busy := make(chan struct{})
		s.w.submit(func() error { // the disk is slow until a caller waits behind the epoch
			close(busy)
			for len(s.w.queue) < 2 && !over.Load() {
				runtime.Gosched()
			}
			return nil
		})
		<-busy
		commit(t, s, 1, false, 4096, "flushed")
		return nil
	}
	if _, err := s.Backup(t.Context(), to, BackupOptions{Before: before}); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, len("flushed"))
	if _, err := f.ReadAt(got, 4096); err != nil || string(got) != "flushed" {
		t.Errorf("%q, %v", got, err)
	}
}
