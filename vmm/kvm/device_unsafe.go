//go:build !simkvm

package kvm

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// Simulated reports whether this build uses package sim instead of /dev/kvm.
const Simulated = false

func openDevice() (int, error) { return unix.Open(Path, unix.O_RDWR|unix.O_CLOEXEC, 0) }

func closeDescriptor(fd int) error { return unix.Close(fd) }

func (c *VCPU) enter() error {
	if e := guardedCall(c.bus, unix.SYS_IOCTL, uintptr(c.fd), ioRun, 0); e != 0 {
		return e
	}
	return nil
}

// ioctl calls with an integer argument. EINTR is tried again: none of the calls that come here
// wait for the guest.
func ioctl(fd int, req, arg uintptr) (int, error) {
	for {
		r, _, e := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), req, arg)
		switch e {
		case 0:
			return int(r), nil
		case unix.EINTR:
		default:
			return 0, e
		}
	}
}

// ioctlPtr calls with a structure, which the kernel may change.
func ioctlPtr[T any](fd int, req uintptr, arg *T) (int, error) {
	for {
		r, _, e := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), req, uintptr(unsafe.Pointer(arg)))
		switch e {
		case 0:
			return int(r), nil
		case unix.EINTR:
		default:
			return 0, e
		}
	}
}
