package backupstore

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/storage/encryption"
)

// Damage that anybody has found is known to everybody afterwards, until the image is repaired.
func TestRecordedDamage(t *testing.T) {
	s := newPlanDir(t)
	dir := filepath.Join(s.path, s.fill("day", 2))
	damaged := func(want ...bool) []restorepoint.Point {
		t.Helper()
		points, err := Scan(t.Context(), s.Dir, s.path, "g", encryption.Keys{})
		if err != nil || !slices.EqualFunc(points, want, func(p restorepoint.Point, want bool) bool { return (p.Damage != "") == want }) {
			t.Fatalf("%+v, %v; want damage %v", points, err, want)
		}
		return points
	}
	if p := damaged(false, false); p[1].Parent != p[0].ID || !p[1].Verified.IsZero() || p[1].Hardware.DiskBytes["vars"] != ClusterBytes {
		t.Errorf("%+v", p)
	}
	base := filepath.Join(dir, "g-disk0.1.qcow2")
	flip(t, base, ClusterBytes)
	_, err := Check(t.Context(), dir, nil, encryption.Keys{})
	s.ok(err)
	if note := backup(t, dir, []string{"g-disk0"}, [][]byte{make([]byte, ClusterBytes)}); !strings.Contains(note, "full backup, because g-disk0.1.qcow2") {
		t.Errorf("the next backup: %s", note)
	}
	damaged(true, true, false)
	flip(t, base, ClusterBytes)
	_, err = Check(t.Context(), dir, nil, encryption.Keys{})
	s.ok(err)
	if p := damaged(false, false, false); p[1].Verified.IsZero() {
		t.Errorf("%+v", p[1])
	}
}

// An increment of a stopped guest covers data that was trimmed, a disk that grew, and one that was added.
func TestIncrementOfAStoppedGuest(t *testing.T) {
	dir := t.TempDir()
	take(t, dir, map[string][]byte{"disk0": bytes.Repeat([]byte{1}, 4*ClusterBytes)})
	disk := make([]byte, 6*ClusterBytes+512)
	disk[ClusterBytes], disk[5*ClusterBytes] = 2, 3
	take(t, dir, map[string][]byte{"disk0": disk, "disk1": disk})
	for _, image := range []string{"g-disk0.2.qcow2", "g-disk1.2.qcow2"} {
		if !bytes.Equal(throughQEMU(t, filepath.Join(dir, image)), disk) {
			t.Errorf("%s differs from the disk", image)
		}
	}
}

func TestRawFilesAreNamedWhenAllAreComplete(t *testing.T) {
	s := newPlanDir(t)
	start := func() (*Set, error) {
		dir, err := s.Dir.OpenRoot(".")
		s.ok(err)
		return BeginRaw(dir, []string{"g-disk0", "g-vars"})
	}
	has := func(want ...string) {
		t.Helper()
		if got, err := fs.Glob(s.Dir.FS(), "*"); err != nil || !slices.Equal(got, want) {
			t.Fatalf("%v, %v; want %v", got, err, want)
		}
	}
	for _, completes := range []bool{false, true} {
		has()
		set, err := start()
		s.ok(err)
		s.ok(set.Resize(0, 512), set.Resize(1, 512), set.WriteAt(0, []byte("kept, erased"), 0), set.WriteAt(0, make([]byte, 8), 4))
		_, err = set.Finish(0)
		s.ok(err)
		if has("g-disk0.raw.partial", "g-vars.raw.partial"); completes {
			_, err = set.Finish(1)
		}
		s.ok(err, set.Close())
	}
	if _, err := start(); !errors.Is(err, fs.ErrExist) {
		t.Errorf("over existing files: %v", err)
	}
	has("g-disk0.raw", "g-vars.raw")
	if got, err := os.ReadFile(s.Dir.Name() + "/" + "g-disk0.raw"); err != nil || len(got) != 512 || string(bytes.TrimRight(got, "\x00")) != "kept" {
		t.Errorf("%.20q, %v", got, err)
	}
}

func TestResultsThatCannotBeReplaced(t *testing.T) {
	s := newPlanDir(t)
	dir := filepath.Join(s.path, s.fill("day", 1))
	s.ok(os.MkdirAll(filepath.Join(dir, verificationDir, "g-disk0.1.qcow2.json"), 0o700)) // no file can be renamed over it
	for round := range 6 {
		flip(t, filepath.Join(dir, "g-disk0.1.qcow2"), ClusterBytes)
		_, err := Check(t.Context(), dir, nil, encryption.Keys{})
		s.ok(err)
		points, err := Scan(t.Context(), s.Dir, s.path, "g", encryption.Keys{})
		if err != nil || points[0].Verified.IsZero() || (points[0].Damage != "") != (round%2 == 0) {
			t.Fatalf("round %d: %+v, %v", round, points, err)
		}
	}
}
