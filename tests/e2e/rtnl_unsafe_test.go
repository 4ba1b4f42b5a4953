package e2e

import (
	"os"
	"sync"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
	"github.com/pollux-ha/pollux/vmm/tap"
)

// holdRTNL holds the kernel's RTNL lock, as a NIC's driver does while it resets a link, until release is called. The
// tun driver reads the argument of an ioctl under that lock, and userfaultfd(2) delays the page fault. All network
// namespaces share the lock, so release it soon.
func holdRTNL(t *testing.T) (release func()) {
	t.Helper()
	const api, ioctlAPI, ioctlRegister, modeMissing, messageBytes = 0xaa, 0xc018aa3f, 0xc020aa00, 1, 32
	ioctl := func(fd, request uintptr, arg unsafe.Pointer) error {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, request, uintptr(arg)); errno != 0 {
			return errno
		}
		return nil
	}
	fd, _, errno := unix.Syscall(unix.SYS_USERFAULTFD, unix.O_CLOEXEC, 0, 0)
	if errno != 0 {
		t.Skipf("needs a kernel with userfaultfd: %v", errno)
	}
	faults := os.NewFile(fd, "userfaultfd")
	page, err := unix.Mmap(-1, 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	uplinktest.Must(t, err)
	uplinktest.Must(t, ioctl(fd, ioctlAPI, unsafe.Pointer(&[3]uint64{api})))
	uplinktest.Must(t, ioctl(fd, ioctlRegister, unsafe.Pointer(&[4]uint64{uint64(uintptr(unsafe.Pointer(&page[0]))), uint64(len(page)), modeMissing})))
	device, err := tap.Open("rtnl", tap.Options{})
	uplinktest.Must(t, err)
	var holder sync.WaitGroup
	holder.Go(func() { _ = ioctl(device.Files()[0].Fd(), unix.TUNSETVNETHDRSZ, unsafe.Pointer(&page[0])) }) // rejects the size of 0
	release = sync.OnceFunc(func() {
		faults.Close()
		holder.Wait()
		device.Close()
		_ = unix.Munmap(page)
	})
	t.Cleanup(release)
	_, err = faults.Read(make([]byte, messageBytes))
	uplinktest.Must(t, err)
	return release
}
