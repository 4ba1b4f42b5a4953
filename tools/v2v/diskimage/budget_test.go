package diskimage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/pollux-ha/pollux/storage/space"
	"github.com/pollux-ha/pollux/tests/loopdev"
)

func TestAnImportStaysWithinTheBudget(t *testing.T) {
	const mib = 1 << 20
	dir, image := loopdev.Tmpfs(t, 20*mib), filepath.Join(t.TempDir(), "image.raw")
	run := func(size int, progress func(done, total int64)) error {
		os.WriteFile(image, bytes.Repeat([]byte{1}, size), 0o600)
		_, err := Import(t.Context(), image, dir+"/disk0.raw", Options{Format: Raw, Progress: progress})
		return err
	}
	if err := run(17*mib, nil); !errors.Is(err, ErrNoSpace) {
		t.Errorf("into the reserve: %v", err)
	}
	var once sync.Once
	err := run(12*mib, func(done, _ int64) {
		if done == 0 {
			return
		}
		once.Do(func() {
			if b, _ := space.Of(dir); b.Available() > 5*mib {
				t.Errorf("other jobs don't count the import: %+v", b)
			}
			os.WriteFile(dir+"/guest", make([]byte, 7*mib), 0o600)
		})
	})
	if left, _ := os.ReadDir(dir); err == nil || !strings.Contains(err.Error(), "reserved for guests") || len(left) != 1 {
		t.Errorf("while a guest writes: %v, leaving %v", err, left)
	}
	if err := run(8*mib, nil); err != nil {
		t.Error(err)
	}
}
