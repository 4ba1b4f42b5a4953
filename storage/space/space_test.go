package space_test

import (
	"errors"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/space"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

const mib = 1 << 20

func open(t *testing.T, dir string) *space.Claim {
	t.Helper()
	c, err := space.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func TestJobsCountEachOther(t *testing.T) {
	root, other := loopdev.Tmpfs(t, 100*mib), loopdev.Tmpfs(t, 100*mib)
	os.MkdirAll(root+"/guests/g", 0o700)
	os.Symlink(root+"/guests", other+"/link")
	first, second, third := open(t, root+"/guests/g"), open(t, root+"/not/yet"), open(t, other+"/link")
	if err := errors.Join(first.Take(50*mib), second.Take(20*mib), open(t, other).Take(80*mib)); err != nil {
		t.Fatal(err)
	}
	if err := third.Take(11 * mib); !errors.Is(err, unix.ENOSPC) || !strings.Contains(err.Error(), "still need 70 MiB, and 20 MiB are reserved") {
		t.Errorf("beyond the budget: %v", err)
	}
	first.Set(10 * mib)
	second.Close()
	if b, err := space.Of(root); err != nil || b.Available() != 70*mib || first.Check() != nil {
		t.Errorf("%+v, %v", b, err)
	}
	os.WriteFile(root+"/guest", make([]byte, 81*mib), 0o600)
	if first.Check() == nil {
		t.Error("a running job may use the reserve")
	}
}

func TestRacingJobsShareTheBudget(t *testing.T) {
	root := loopdev.Tmpfs(t, 100*mib)
	var admitted atomic.Int32
	var wg sync.WaitGroup
	for range 20 {
		c := open(t, root)
		wg.Go(func() {
			if c.Take(25*mib) == nil {
				admitted.Add(1)
			}
		})
	}
	if wg.Wait(); admitted.Load() < 1 || admitted.Load() > 3 {
		t.Errorf("%d jobs of 25 MiB were admitted to 80 MiB", admitted.Load())
	}
}

func TestNeedsAddUpByFileSystem(t *testing.T) {
	need := func(device uint64) space.Need {
		return space.Need{Budget: space.Budget{FreeBytes: 100 * mib, TotalBytes: 100 * mib, Device: device}, Bytes: 50 * mib}
	}
	if one := (space.Needs{need(1)}); one.With(need(1)).Check() == nil || one.With(need(2)).Check() != nil {
		t.Error("needs must add up on one device, and only there")
	}
}
