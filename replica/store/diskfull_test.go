package store

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
)

func TestEpochsKeepTheirOrderWhileAMarkerWaitsForSpace(t *testing.T) {
	for name, c := range map[string]struct {
		next func(*testing.T, *Store) error
		want string
	}{
		"failover": {func(*testing.T, *Store) error { return nil }, "two"},
		"resync": {func(t *testing.T, s *Store) error {
			t.Helper()
			err := s.BeginResync(5)
			commit(t, s, 3, false, 0, "new")
			commit(t, s, 4, false, 4096, "journalled")
			return err
		}, "new"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := open(t, config(t.TempDir()))
				commit(t, s, 1, false, 0, "one")
				synctest.Wait()
				results := make(chan error, 1)
				results <- syscall.ENOSPC
				close(results)
				marked := s.w.submit(func() error { return s.w.retryWhileFull(func() error { return <-results }) })
				synctest.Wait()
				commit(t, s, 2, false, 0, "two")
				if err := errors.Join(marked(), c.next(t, s), s.Flush()); err != nil {
					t.Fatal(err)
				}
				got := make([]byte, len(c.want))
				if _, err := s.Disks()[0].ReadAt(got, 0); err != nil || string(got) != c.want {
					t.Errorf("the disk holds %q (%v), want %q", got, err, c.want)
				}
			})
		})
	}
}
