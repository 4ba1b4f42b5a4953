package snapshotstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

// keepAndDelete makes two snapshots, and deletes the first.
func keepAndDelete(dir string, note func(string)) error {
	s, err := Open("a", dir)
	if err != nil {
		return err
	}
	for _, name := range []string{"one", "two"} {
		at, err := s.Begin()
		if err == nil {
			err = durable.WriteFile(filepath.Join(at, "image"), []byte(name), 0o600)
		}
		if err == nil {
			_, err = s.Keep(at, hostinfo.Snapshot{Name: name, Guest: "g", Created: 7})
		}
		if err != nil {
			return err
		}
		note("kept " + name)
	}
	note("deletes one")
	if err := s.Delete(s.All()[0].Snapshot); err != nil {
		return err
	}
	note("deleted one")
	return nil
}

// Whenever power is lost, listed snapshots are complete, kept snapshots are listed, and nothing else takes up space.
func TestStoreSurvivesEveryCrash(t *testing.T) {
	shim.EveryCrash(t, shim.Record(t, keepAndDelete), func(dir string, notes []string) error {
		s, err := Open("a", dir)
		listed := map[string]bool{}
		for _, n := range s.All() {
			if b, _ := os.ReadFile(filepath.Join(n.Dir, "image")); string(b) != n.Name || n.Host != "a" {
				return fmt.Errorf("%+v has %q", n, b)
			}
			listed[n.Name] = true
		}
		for _, name := range []string{"one", "two"} {
			if slices.Contains(notes, "kept "+name) && !slices.Contains(notes, "deletes "+name) && !listed[name] || slices.Contains(notes, "deleted "+name) && listed[name] {
				return fmt.Errorf("%v are listed after %q", listed, notes)
			}
		}
		if rest, _ := filepath.Glob(filepath.Join(s.Dir(), partial+"*")); len(rest) > 0 {
			return errors.New("left: " + rest[0])
		}
		return err
	})
}
