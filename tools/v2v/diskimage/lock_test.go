package diskimage

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func TestSourceWaitsForABriefLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "disk")
		if err := os.WriteFile(path, make([]byte, 512), 0o600); err != nil {
			t.Fatal(err)
		}
		holder, err := OpenLocked(path, os.O_RDWR)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := openWhole(path); err == nil {
			t.Fatal("a locked disk was opened")
		}
		time.AfterFunc(lockTimeout/2, func() { holder.Close() })
		s, err := openWhole(path)
		if err != nil {
			t.Fatal(err)
		}
		s.file.Close()
	})
}
