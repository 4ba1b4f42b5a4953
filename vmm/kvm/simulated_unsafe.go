//go:build simkvm

package kvm

import (
	"unsafe"

	"github.com/pollux-ha/pollux/vmm/kvm/simkvm"
)

// Simulated reports whether this build uses package sim instead of /dev/kvm.
const Simulated = true

func openDevice() (int, error) { return simkvm.Open() }

func closeDescriptor(fd int) error { return simkvm.Close(fd) }

func (c *VCPU) enter() error {
	_, err := ioctl(c.fd, ioRun, 0)
	return err
}

func ioctl(fd int, req, arg uintptr) (int, error) { return simkvm.Ioctl(fd, req, arg, nil) }

func ioctlPtr[T any](fd int, req uintptr, arg *T) (int, error) {
	return simkvm.Ioctl(fd, req, 0, unsafe.Pointer(arg))
}
