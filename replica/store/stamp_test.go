package store

import (
	"os"
	"slices"
	"testing"
	"time"
)

func TestStampsChangeWithTheDisksAlone(t *testing.T) {
	for _, whole := range []bool{false, true} {
		cfg := config(t.TempDir())
		cfg.Disks[0].Preallocated = whole
		stamps := func() []string {
			s := open(t, cfg)
			all, err := s.Stamps(func() error { return nil })
			if err != nil || s.Close() != nil {
				t.Fatal(err)
			}
			return all
		}
		stamps() // makes the disks
		path := cfg.Disks[0].Path
		if err := os.Chtimes(path, time.Time{}, time.Now().Add(-time.Hour)); err != nil {
			t.Fatal(err)
		}
		before := stamps()
		if err := os.Chmod(path, 0o640); err != nil {
			t.Fatal(err)
		}
		if again := stamps(); !slices.Equal(before, again) {
			t.Errorf("whole %t: nothing was written, and %v became %v", whole, before, again)
		}
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteAt([]byte{1}, diskBytes-1); err != nil || f.Close() != nil {
			t.Fatal(err)
		}
		if after := stamps(); after[0] == before[0] {
			t.Errorf("whole %t: a write has left %v", whole, after)
		}
	}
}
