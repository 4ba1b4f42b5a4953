package store

import (
	"context"
	"errors"
	"testing"
	"time"
)

// datedFile records the time that it is given, and when it got its last data.
type datedFile struct {
	File
	asOf, lastData time.Time
}

func (f *datedFile) Data(data []byte, off int64) error {
	f.lastData = time.Now()
	return f.File.Data(data, off)
}

func (f *datedFile) AsOf(t time.Time) { f.asOf = t }

// A replica has acknowledged an epoch that has not reached its disks. The backup includes it, or is stopped while it
// waits. The backup's timestamp is no later than the point in time that it captures.
func TestBackupOfDisksThatLag(t *testing.T) {
	for _, stopped := range []bool{false, true} {
		cfg, to := twoDisks(t, diskBytes)
		s := open(t, cfg)
		if err := s.BeginResync(5); err != nil {
			t.Fatal(err)
		}
		commit(t, s, 1, false, 0, "")
		if _, err := s.Marker(); err != nil { // waits for the worker
			t.Fatal(err)
		}
		busy, held := make(chan struct{}), make(chan struct{})
		s.w.submit(func() error { close(held); <-busy; return nil })
		<-held
		commit(t, s, 2, false, 0, "told")
		acknowledged := time.Now()

		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		f, done := &datedFile{File: File{to[0]}}, make(chan error, 1)
		go func() {
			_, err := s.Backup(ctx, []Target{f, nil}, BackupOptions{})
			done <- err
		}()
		for len(s.w.queue) < 2 && len(done) == 0 { // the epoch, and the backup behind it
			time.Sleep(time.Millisecond)
		}
		if stopped {
			stop()
			if err := <-done; !errors.Is(err, context.Canceled) {
				t.Errorf("stopped while it waits: %v", err)
			}
			close(busy)
			continue
		}
		close(busy)
		got := make([]byte, 4)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if _, err := to[0].ReadAt(got, 0); err != nil || string(got) != "told" {
			t.Errorf("the backup has %q, %v", got, err)
		}
		if f.asOf.Before(acknowledged) || f.asOf.After(f.lastData) {
			t.Errorf("it is as of %v; it was requested after %v, and its last data came at %v", f.asOf, acknowledged, f.lastData)
		}
	}
}
