package store

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/replica/diskstate"
)

// newFile is a disk's file as the daemon sends it.
func newFile(t *testing.T, cfg Config, content string) *os.File {
	t.Helper()
	f, err := os.Create(filepath.Join(filepath.Dir(cfg.Journal), "disk1.raw"))
	if err == nil {
		_, err = f.WriteString(content)
	}
	if err == nil {
		err = f.Truncate(diskBytes)
	}
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestADiskComesAndGoes(t *testing.T) {
	cfg := config(t.TempDir())
	s, base := open(t, cfg), checkpoint.BaseID{1}
	if err := s.MarkOutdated(5); err != nil || !s.TakeBase(base) {
		t.Fatal("no base", err)
	}
	if _, err := s.Attach(newFile(t, cfg, "an image"), diskBytes, 3); err == nil {
		t.Fatal("a file with data passes for a copy of an empty disk")
	}
	defer s.Disks()[0].tracker.NewPass(s.Disks()[0], false).Close() // as a backup does
	d, err := s.Attach(newFile(t, cfg, ""), diskBytes, 3)
	if err != nil || len(s.Sizes()) != 1 {
		t.Fatalf("attached, and not counted: %v, %v", s.Sizes(), err)
	}
	if m, err := diskstate.Read(d.Name()); err != nil || m.State != diskstate.Outdated || m.Since != 5 || m.Plug != 3 {
		t.Errorf("its marker: %+v, %v", m, err)
	}
	write := []checkpoint.DiskWrite{{Disk: 1, Offset: 7, Data: []byte("new")}}
	r, err := s.Reserve(write, false)
	if err != nil {
		t.Fatal(err)
	}
	s.Commit(r, 5, 1, false)
	if s.SetCount(2); len(s.Sizes()) != 2 {
		t.Error("it is not counted")
	}
	if got, err := s.ReadCommitted(1, 7, 3)(); err != nil || string(got) != "new" {
		t.Errorf("it holds %q, %v", got, err)
	}
	journal, err := os.ReadFile(cfg.Journal) // as a crash would leave it
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	both := cfg
	both.Disks = append(slices.Clone(cfg.Disks), DiskConfig{Path: d.Name(), Size: diskBytes})
	if s = open(t, both); s.Base() != base || !s.record.Since(base).Has(1, 0) {
		t.Errorf("the record of changes has not come along: %+v", s.record.Since(base))
	}
	if err := s.Detach(); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Reserve(write, false); err == nil {
		t.Error("a disk that is gone takes writes")
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(cfg.Journal, journal, 0o600); err != nil {
		t.Fatal(err)
	}
	if s = open(t, cfg); s.Base() != base { // with a journal that has writes for the disk that is gone
		t.Error("the record of changes has not stayed")
	}
}
