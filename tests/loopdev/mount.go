package loopdev

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

// Mount returns the root of a new file system, such as xfs, which is gone after the test. Its path is short enough for sockets.
func Mount(t testing.TB, kind string, bytes int64, mkfsArgs ...string) string {
	t.Helper()
	return MountDevice(t, New(t, bytes, 512), kind, mkfsArgs...)
}

// MountDevice is Mount on a device from New.
func MountDevice(t testing.TB, device, kind string, mkfsArgs ...string) string {
	t.Helper()
	if out, err := exec.Command("/sbin/mkfs."+kind, append(mkfsArgs, "-q", device)...).CombinedOutput(); err != nil {
		t.Fatalf("%v (run make setup): %s", err, out)
	}
	return mount(t, device, kind, "")
}

// Tmpfs is Mount for a file system in memory, all of whose bytes are free.
func Tmpfs(t testing.TB, bytes int64) string {
	t.Helper()
	return mount(t, "tmpfs", "tmpfs", fmt.Sprint("mode=700,size=", bytes))
}

func mount(t testing.TB, device, kind, options string) string {
	t.Helper()
	dir, err := os.MkdirTemp("", kind)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Remove(dir) })
	if err := unix.Mount(device, dir, kind, 0, options); err != nil {
		t.Skipf("needs loop devices with %s: %v", kind, err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Errorf("unmount %s: %v", dir, err)
		}
	})
	return dir
}

// Fill uses up a file system's free space, and returns the directory that holds it.
func Fill(t testing.TB, root string) string {
	t.Helper()
	dir, err := os.MkdirTemp(root, "filler")
	if err != nil {
		t.Fatal(err)
	}
	for i, step := range []int{1 << 20, 4096, 4096} { // a sync releases what was only reserved
		f, err := os.Create(fmt.Sprint(dir, "/", i))
		for data := make([]byte, step); err == nil; {
			_, err = f.Write(data)
		}
		if !errors.Is(err, unix.ENOSPC) {
			t.Fatal(err)
		}
		if f != nil {
			_ = errors.Join(unix.Syncfs(int(f.Fd())), f.Close()) // they may lack space too
		}
	}
	return dir
}
