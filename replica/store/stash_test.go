package store

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pollux-ha/pollux/checkpoint"
)

// afterCrash returns the first bytes of the disk as a successor would find them if the process were killed now.
func afterCrash(t *testing.T, s *Store, dir string, n int) string {
	t.Helper()
	cfg := config(t.TempDir())
	if err := errors.Join(s.Applied()(), os.CopyFS(filepath.Dir(cfg.Journal), os.DirFS(dir))); err != nil {
		t.Fatal(err)
	}
	next := open(t, cfg)
	data, err := next.ReadCommitted(0, 0, n)()
	if err = errors.Join(err, next.Close()); err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestStash(t *testing.T) {
	dir := t.TempDir()
	s := open(t, config(dir))
	expect := func(step string, err error, live, recovered string) {
		t.Helper()
		data, readErr := s.ReadCommitted(0, 0, len(live))()
		if got := afterCrash(t, s, dir, len(live)); err != nil || readErr != nil || string(data) != live || got != recovered {
			t.Fatalf("%s: the disk has %q, after a crash %q; want %q and %q (%v, %v)", step, data, got, live, recovered, err, readErr)
		}
	}
	err := s.BeginResync(5)
	commit(t, s, 1, false, 0, "....")
	run := []checkpoint.DiskWrite{{Offset: 1, Data: []byte("r")}, {Offset: 2, Data: []byte("s")}}
	expect("stashed", errors.Join(err, s.Stash(run, 5, 1)), "....", ".rs.")
	commit(t, s, 2, false, 0, "2")
	expect("the next epoch has come", s.Stash(run, 5, 1), "2...", "2...")
	r, err := s.Reserve(nil, false)
	expect("an epoch is reserved", errors.Join(err, s.Stash(run, 5, 2)), "2...", "2...")
	s.Cancel(r)
	for range 48 { // more than the journal takes
		run = append(run, checkpoint.DiskWrite{Offset: 4, Data: make([]byte, 1<<16)})
	}
	run = append(run, checkpoint.DiskWrite{Offset: 2, Data: []byte("tu")})
	expect("partly stashed", s.Stash(run, 5, 2), "2...", "2rs.")
	expect("adopted", s.Adopt(run, 5, 2), "2rtu", "2rtu")
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}
