package inventory

import (
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

// A disk that takes its time is seen, and is not kept busy for long.
func TestASlowDisk(t *testing.T) {
	const slow = 120 * time.Millisecond
	fs, dir := shim.Mount(t)
	fs.Break(func(c shim.Call) syscall.Errno {
		if c.Kind == shim.Sync {
			time.Sleep(slow)
		}
		return 0
	})
	cfg := config.Config{Name: "a", StateDir: dir}.WithDefaults()
	s := Collect(t.Context(), &cfg, "1", false)
	if s.SilenceMs != 100 {
		t.Errorf("where the configuration names no silence it is %v ms", s.SilenceMs)
	}
	if s.Problem != "" || s.Flush.P50 < 120 || s.Flush.Samples < 1 || s.Flush.Samples > int(flushTime/slow)+1 {
		t.Errorf("%+v, %s", s.Flush, s.Problem)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left are %v, %v", left, err)
	}
	fs.Break(func(c shim.Call) syscall.Errno {
		if c.Kind == shim.Write {
			return syscall.EIO
		}
		return 0
	})
	if s := Collect(t.Context(), &cfg, "1", false); s.Problem == "" {
		t.Error("a disk that can't be written has no problem")
	}
}
