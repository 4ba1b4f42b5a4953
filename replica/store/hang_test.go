package store

import (
	"sync"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/fencing/degradation"
)

// Each operation counts for itself: two that hang are seen, and many that come and go are not.
func TestWatch(t *testing.T) {
	var w Watch
	for range 3 * hangChecks {
		if err := w.Do(func() error { return nil }); err != nil || w.check() {
			t.Fatalf("quick operations hang (%v)", err)
		}
	}
	var begun, ended sync.WaitGroup
	answer := make(chan struct{})
	for range 2 {
		begun.Add(1)
		ended.Go(func() {
			_ = w.Do(func() error {
				begun.Done()
				<-answer
				return nil
			})
		})
	}
	begun.Wait()
	for i := range hangChecks {
		if w.check() {
			t.Fatalf("hung after %d checks", i+1)
		}
	}
	if !w.check() {
		t.Error("two that hang are not seen")
	}
	for range 2 {
		if w.Slow(1) == 0 || w.Slow(time.Hour) != 0 {
			t.Error("they are slow as long as they last")
		}
	}
	close(answer)
	ended.Wait()
	if w.Slow(1) == 0 || w.Slow(1) != 0 {
		t.Error("then once more, and not again")
	}
	if w.check() {
		t.Error("hung after the disk has answered")
	}
}

func TestPrimarysFlushIsMeasured(t *testing.T) {
	s, guestIO := open(t, config(t.TempDir())), &Watch{}
	flushing, release, done := make(chan struct{}), make(chan struct{}), make(chan error)
	began := sync.OnceFunc(func() { close(flushing) })
	guestIO.Intercept = func(bool, degradation.Access) error { began(); <-release; return nil }
	record := s.Record()
	record.GuestIO = guestIO
	go func() { done <- record.Sync() }()
	select {
	case <-flushing:
	case err := <-done:
		t.Fatalf("the flush bypassed the watch: %v", err)
	}
	guestIO.Sample(time.Minute, 0)
	if sample := guestIO.Sample(time.Minute, 0); sample.Hung == 0 {
		t.Errorf("a flush that hangs goes unnoticed: %+v", sample)
	}
	close(release)
	if err := <-done; err != nil {
		t.Error(err)
	}
}
