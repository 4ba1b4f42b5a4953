package cbt

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// A child process has a copy of every descriptor between fork and exec. Its lock must not make the next user discard the cache.
func TestCloseReleasesAnInheritedLock(t *testing.T) {
	disk := filepath.Join(t.TempDir(), "disk")
	var opened [2]os.FileInfo
	for i := range opened {
		f, err := OpenFile(disk)
		if err != nil {
			t.Fatal(err)
		}
		inherited, err := unix.Dup(int(f.Fd()))
		if err != nil {
			t.Fatal(err)
		}
		defer unix.Close(inherited)
		opened[i], _ = f.Stat()
		var tracker Tracker
		tracker.Open(f, Stamp{}, Recovery{})
		tracker.Close(Stamp{})
	}
	if !os.SameFile(opened[0], opened[1]) {
		t.Error("the cache was replaced")
	}
}
