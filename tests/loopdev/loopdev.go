// Package loopdev gives tests block devices of their own: loop devices over files that the test has made.
package loopdev

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// New makes a block device of so many bytes with sectors of that size, which is gone after the test.
func New(t testing.TB, bytes int64, sector uint32) string {
	t.Helper()
	return attach(t, backingFile(t, bytes), sector)
}

func backingFile(t testing.TB, bytes int64) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "device")
	if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, bytes)); err != nil {
		t.Fatal(err)
	}
	return path
}

// attach returns a new loop device over a file.
func attach(t testing.TB, backing string, sector uint32) string {
	t.Helper()
	file, err := os.OpenFile(backing, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("needs loop devices: %v", err)
	}
	defer control.Close()
	for {
		n, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			t.Skipf("needs loop devices: %v", err)
		}
		path := fmt.Sprintf("/dev/loop%d", n)
		device, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			t.Skipf("needs loop devices: %v", err)
		}
		c := unix.LoopConfig{Fd: uint32(file.Fd()), Size: sector}
		copy(c.Info.File_name[:], file.Name())
		err = unix.IoctlLoopConfigure(int(device.Fd()), &c)
		if errors.Is(err, unix.EBUSY) {
			device.Close()
			continue // another test was quicker
		}
		if err != nil {
			device.Close()
			t.Skipf("needs loop devices: %v", err)
		}
		t.Cleanup(func() {
			defer device.Close()
			if _, err := unix.IoctlRetInt(int(device.Fd()), unix.LOOP_CLR_FD); err != nil {
				t.Errorf("give %s back: %v", path, err)
			}
		})
		return path
	}
}

// Uncached makes a device from New bypass the page cache, so that it has the latency of the storage under the temporary directory.
func Uncached(t testing.TB, path string) {
	t.Helper()
	device, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer device.Close()
	if err := unix.IoctlSetInt(int(device.Fd()), unix.LOOP_SET_DIRECT_IO, 1); err != nil {
		t.Skipf("needs loop devices with direct I/O: %v", err)
	}
}
