package artifacts

import (
	"os"
	"path/filepath"
	"testing"
)

// emptyDiskCache gives the test a module root, and so a cache, of its own.
func emptyDiskCache(t *testing.T) {
	t.Helper()
	for _, name := range []string{"mke2fs", "qemu-img"} {
		if _, err := Tool(name); err != nil {
			t.Skipf("needs lab: %v", err)
		}
	}
	t.Chdir(t.TempDir())
	if err := os.WriteFile("go.mod", nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

// newOverlay creates a disk for host "a". Each size has its own cache entry.
func newOverlay(t *testing.T, mib int) string {
	t.Helper()
	disk := filepath.Join(t.TempDir(), "data.qcow2")
	if err := Disk(t.Context(), "a", disk, "qcow2", mib, nil); err != nil {
		t.Fatal(err)
	}
	return disk
}

func TestDiskOutlivesItsCacheEntry(t *testing.T) {
	emptyDiskCache(t)
	first := newOverlay(t, 32)
	for mib := 33; mib < 37; mib++ {
		newOverlay(t, mib)
	}
	if cached, err := filepath.Glob(Cached("disks/a-*.raw")); err != nil || len(cached) != 2 {
		t.Errorf("cache holds %v, want two images: %v", cached, err)
	}
	if err := tool(t.Context(), "qemu-img", "info", "--backing-chain", first); err != nil {
		t.Errorf("the first lab's disk no longer opens: %v", err)
	}
}

func TestDiskFromTheOldestCacheEntry(t *testing.T) {
	emptyDiskCache(t)
	newOverlay(t, 32)
	for _, name := range []string{"disks/a-1.raw", "disks/a-2.raw"} {
		if err := os.WriteFile(Cached(name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := tool(t.Context(), "qemu-img", "info", "--backing-chain", newOverlay(t, 32)); err != nil {
		t.Error(err)
	}
}
