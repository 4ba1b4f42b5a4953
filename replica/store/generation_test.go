package store

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/storage/volume"
)

// linked is a guest whose disk is a link to a file on other storage.
type linked struct {
	*testing.T
	cfg  Config
	file string
}

func (l linked) must(errs ...error) {
	l.Helper()
	if err := errors.Join(errs...); err != nil {
		l.Fatal(err)
	}
}

func newLinked(t *testing.T) linked {
	l := linked{t, config(t.TempDir()), filepath.Join(t.TempDir(), "disk.img")}
	l.must(os.WriteFile(l.file, make([]byte, diskBytes), 0o600), os.Symlink(l.file, l.cfg.Disks[0].Path))
	return l
}

func (l linked) stamp() { l.must(volume.Stamp(l.cfg.Disks[0].Path, volume.Owner{})) }

func (l linked) generation() string {
	b, err := os.ReadFile(l.cfg.Disks[0].Path + volume.GenerationSuffix)
	l.must(err)
	return string(b)
}

// snapshot returns a function that rolls the storage back. The file keeps its inode.
func (l linked) snapshot() (rollBack func()) {
	data, err := os.ReadFile(l.file)
	stamp, stampErr := os.ReadFile(l.file + volume.GenerationSuffix)
	l.must(err, stampErr)
	return func() {
		l.must(os.WriteFile(l.file, data, 0o600), os.WriteFile(l.file+volume.GenerationSuffix, stamp, 0o600))
	}
}

func TestGenerationAdvances(t *testing.T) {
	l := newLinked(t)
	l.stamp()
	s := open(t, l.cfg)
	advances := func(with string, do func() error) {
		t.Helper()
		before := l.generation()
		if l.must(do()); l.generation() == before {
			t.Errorf("the generation does not advance with %s", with)
		}
	}
	advances("a marker", func() error { return s.MarkOutdated(2) })
	advances("a replica's base", func() error { s.TakeBase(checkpoint.BaseID{1}); return nil })
	advances("a marker", func() error { return takeOver(s, 3, 1) })
	advances("a primary's base", func() error { s.Record().Begin(checkpoint.BaseID{2}); return s.Record().Commit(checkpoint.BaseID{2}) })
	for range 2 { // the first advance may be due to the base
		before := l.generation()
		_, err := s.Disks()[0].WriteAt([]byte("data"), 0)
		l.must(err)
		for deadline := time.Now().Add(time.Minute); l.generation() == before; time.Sleep(10 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatal("the generation does not advance after a write")
			}
		}
	}
	advances("Close", s.Close)
	l.must(volume.Verify(l.cfg.Disks[0].Path))
}

func TestARolledBackDiskLosesItsRecords(t *testing.T) {
	l := newLinked(t)
	l.stamp()
	s := open(t, l.cfg)
	l.must(s.MarkOutdated(2))
	rollBack := l.snapshot()
	commit(t, s, 1, false, 0, "later")
	if !s.TakeBase(checkpoint.BaseID{1}) {
		t.Fatal("no base")
	}
	l.must(takeOver(s, 3, 1), s.Close())
	rollBack()
	for range 2 {
		s = open(t, l.cfg)
		if m := state(t, l.cfg); m.State != diskstate.Outdated || !m.Replaced || !s.Base().IsZero() {
			t.Errorf("%+v with base %x", m, s.Base())
		}
		l.must(s.Close(), volume.Verify(l.cfg.Disks[0].Path))
	}
	l.must(takeOver(open(t, l.cfg), 4, 1))
	if m := state(t, l.cfg); m.State != diskstate.Current || m.Replaced {
		t.Errorf("%+v after a start", m)
	}
}

func TestAnExistingCopyKeepsItsBase(t *testing.T) {
	l := newLinked(t)
	s := open(t, l.cfg)
	l.must(s.MarkOutdated(2))
	s.TakeBase(checkpoint.BaseID{1})
	l.must(s.Close())
	l.stamp()
	if s = open(t, l.cfg); s.Base() != (checkpoint.BaseID{1}) || state(t, l.cfg).Replaced {
		t.Errorf("%+v with base %x", state(t, l.cfg), s.Base())
	}
}

func TestAHotPluggedDiskAdvancesItsGeneration(t *testing.T) {
	l := newLinked(t)
	l.must(os.Truncate(l.file, 0), os.Truncate(l.file, diskBytes))
	l.stamp()
	s, before := open(t, config(t.TempDir())), l.generation()
	f, err := os.OpenFile(l.cfg.Disks[0].Path, os.O_RDWR, 0)
	l.must(err)
	generation, err := volume.OpenGeneration(f.Name())
	l.must(err)
	_, err = s.Attach(f, diskBytes, 1, generation...)
	if l.must(err, s.Close(), volume.Verify(f.Name())); l.generation() == before {
		t.Error("the generation has not advanced")
	}
}

// Whichever step comes first notices the rollback, and none of them erases the evidence.
func TestARollbackUnderAnOpenDisk(t *testing.T) {
	failure := func(s *Store) error {
		select {
		case <-s.Failed():
		case <-time.After(time.Minute):
		}
		return s.Err()
	}
	for name, step := range map[string]func(linked, *Store) error{
		"idle": func(_ linked, s *Store) error { return failure(s) },
		"write": func(l linked, s *Store) error {
			_, err := s.Disks()[0].WriteAt([]byte("data"), 0)
			l.must(err)
			return failure(s)
		},
		"promotion":      func(_ linked, s *Store) error { return s.Flush() },
		"mark":           func(_ linked, s *Store) error { return s.TestWrite() },
		"replica's base": func(_ linked, s *Store) error { s.TakeBase(checkpoint.BaseID{2}); return s.Err() },
		"primary's base": func(_ linked, s *Store) error {
			s.Record().Begin(checkpoint.BaseID{2})
			return s.Record().Commit(checkpoint.BaseID{2})
		},
		"backup": func(l linked, s *Store) error {
			to, err := os.Create(filepath.Join(l.TempDir(), "backup"))
			l.must(err)
			defer to.Close()
			_, err = s.Backup(l.Context(), files(to), BackupOptions{})
			return err
		},
		"close": func(l linked, s *Store) error { _ = s.Close(); return volume.Verify(l.cfg.Disks[0].Path) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLinked(t)
			l.stamp()
			s := open(t, l.cfg)
			l.must(s.MarkOutdated(2))
			rollBack := l.snapshot()
			commit(t, s, 1, false, 0, "later")
			if !s.TakeBase(checkpoint.BaseID{1}) {
				t.Fatal("no base")
			}
			rollForward := l.snapshot()
			rollBack()
			if err := step(l, s); !errors.Is(err, volume.ErrChangedInUse) {
				t.Fatalf("it returns %v", err)
			}
			_ = s.Close() // it has failed
			rollForward() // which lacks whatever was written meanwhile
			s = open(t, l.cfg)
			if m := state(t, l.cfg); m.State != diskstate.Inconsistent || !m.Replaced || !s.Base().IsZero() {
				t.Errorf("%+v with base %x", m, s.Base())
			}
			l.must(s.Flush(), s.Close(), volume.Verify(l.cfg.Disks[0].Path))
		})
	}
}
