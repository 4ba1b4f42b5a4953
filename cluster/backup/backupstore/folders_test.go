package backupstore

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// planDir is a directory with the folders of a plan.
type planDir struct {
	Folders
	t    *testing.T
	path string
}

func newPlanDir(t *testing.T) *planDir {
	path := t.TempDir()
	root, err := fsproxy.OpenLocal(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { root.Close() })
	return &planDir{Folders{Dir: root, Owner: Owner{"c1", "g", 7}}, t, path}
}

func (s *planDir) ok(errs ...error) {
	s.t.Helper()
	if err := errors.Join(errs...); err != nil {
		s.t.Fatal(err)
	}
}

// fill creates a folder with the given number of backups of two disks.
func (s *planDir) fill(day string, backups int) string {
	s.t.Helper()
	all, err := s.List(s.t.Context())
	s.ok(err)
	name, err := s.Add(all, day)
	s.ok(err)
	for n := range backups {
		disk := bytes.Repeat([]byte{byte(n + 1)}, ClusterBytes)
		backup(s.t, filepath.Join(s.path, name), []string{"g-disk0", "g-vars"}, [][]byte{disk, disk})
	}
	return name
}

func (s *planDir) has(want string) {
	s.t.Helper()
	all, err := s.List(s.t.Context())
	s.ok(err)
	var got []string
	for _, f := range all {
		got = append(got, fmt.Sprint(f.Name, " ", f.Backups, " ", f.Damaged))
	}
	if text := strings.Join(got, ", "); text != want {
		s.t.Errorf("there are %q, want %q", text, want)
	}
}

// Folders are sorted in creation order, regardless of the clock, and only restorable backups count.
func TestFoldersCountWhatIsWhole(t *testing.T) {
	s := newPlanDir(t)
	first, second := s.fill("2036-01-01", 3), s.fill("2026-12-24", 2)
	s.fill("2026-12-25", 0)
	s.has("g.0001.2036-01-01 3 false, g.0002.2026-12-24 2 false, g.0003.2026-12-25 0 false")
	s.ok(s.Verify(t.Context(), second), s.Dir.Remove(first+"/g-vars.2.qcow2"))
	f, err := s.Dir.OpenFile(second+"/g-disk0.1.qcow2", os.O_WRONLY, 0)
	s.ok(err)
	_, err = f.WriteAt([]byte("rot"), ClusterBytes)
	s.ok(err, f.Close())
	s.has("g.0001.2036-01-01 1 true, g.0002.2026-12-24 2 false, g.0003.2026-12-25 0 false")
	if err := s.Verify(t.Context(), second); err == nil || !strings.Contains(err.Error(), "g-disk0.1.qcow2") {
		t.Errorf("reading back finds %v", err)
	}
	s.has("g.0001.2036-01-01 1 true, g.0002.2026-12-24 0 true, g.0003.2026-12-25 0 false")
	s.ok(os.WriteFile(s.Dir.Name()+"/"+first+"/g-disk0.partial", nil, 0o600), s.Remove(first), s.Remove(second))
	if left, err := os.ReadDir(s.path); err != nil || len(left) != 1 {
		t.Errorf("left are %v, %v", left, err)
	}
}

func TestNothingOfOthersIsDeleted(t *testing.T) {
	s := newPlanDir(t)
	var theirs []string
	for _, o := range []Owner{{"c2", "g", 7}, {"c1", "g", 5}} {
		other := *s
		other.Owner = o
		theirs = append(theirs, other.fill("day", 1))
	}
	renamed := s.fill("day", 1)
	s.ok(s.Dir.Rename(renamed, renamed+".audit"), s.Dir.Mkdir("g.0009.day", 0o700))
	mine := s.fill("day", 2)
	s.ok(os.CopyFS(filepath.Join(s.path, "g.copy"), os.DirFS(filepath.Join(s.path, mine))))
	s.has(mine + " 2 false")
	for _, name := range append(theirs, renamed+".audit", "g.0009.day", "g.copy") {
		if err := s.Remove(name); !errors.Is(err, errNotOurs) {
			t.Errorf("%s is deleted: %v", name, err)
		}
	}
	backup(t, filepath.Join(s.path, mine), []string{"g-2-disk0"}, [][]byte{make([]byte, ClusterBytes)})
	s.ok(os.WriteFile(s.Dir.Name()+"/"+mine+"/notes.txt", nil, 0o600), os.WriteFile(s.Dir.Name()+"/"+mine+"/g-disk0.9.qcow2", []byte("QFI\xfb of somebody else"), 0o600),
		os.Symlink("g-2-disk0.1.qcow2", s.Dir.Name()+"/"+mine+"/g-disk1.1.qcow2"), s.Remove(mine))
	entries, err := os.ReadDir(filepath.Join(s.path, mine))
	s.ok(err)
	var left []string
	for _, e := range entries {
		left = append(left, e.Name())
	}
	if !slices.Equal(left, []string{"g-2-disk0.1.qcow2", "g-disk0.9.qcow2", "g-disk1.1.qcow2", "notes.txt"}) {
		t.Errorf("left are %v", left)
	}
	s.has("")
}
