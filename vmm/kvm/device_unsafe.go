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

// ioctl makes an ioctl with an integer argument. It retries on EINTR, because none of these calls waits for the guest.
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

// ioctlPtr makes an ioctl with a pointer to a structure, which the kernel may modify.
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
