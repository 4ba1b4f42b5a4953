package loopdev

import (
	"errors"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

// Volatile is an XFS file system that can lose power.
type Volatile struct {
	t         testing.TB
	file, dir string
}

// MakeVolatile moves a directory's content to a new file system, and mounts that in its place.
func MakeVolatile(t testing.TB, dir string, bytes int64) *Volatile {
	t.Helper()
	v := &Volatile{t, backingFile(t, bytes), dir}
	staging := MountDevice(t, attach(t, v.file, 512), "xfs")
	if out, err := exec.Command("cp", "-a", dir+"/.", staging).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	root, err := os.Open(staging)
	if err == nil {
		err = errors.Join(unix.Syncfs(int(root.Fd())), root.Close(), unix.Mount(staging, dir, "", unix.MS_BIND, ""))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) }) // a failed Cut has done so
	return v
}

// Cut discards everything that has not reached the device, and mounts the file system again.
func (v *Volatile) Cut() {
	v.t.Helper()
	const goingDown, noLogFlush = 0x8004587d, 2 // XFS_IOC_GOINGDOWN
	root, err := os.Open(v.dir)
	if err == nil {
		err = errors.Join(unix.IoctlSetPointerInt(int(root.Fd()), goingDown, noLogFlush), root.Close(), unix.Unmount(v.dir, unix.MNT_DETACH))
	}
	if err == nil { // other mount namespaces may still hold the old device
		err = unix.Mount(attach(v.t, v.file, 512), v.dir, "xfs", 0, "nouuid")
	}
	if err != nil {
		v.t.Fatalf("cut the power of %s: %v", v.dir, err)
	}
}
