//go:build simkvm

package kvm

import (
	"unsafe"

	"github.com/pollux-ha/pollux/vmm/kvm/sim"
)

// Simulated reports whether this build uses package sim instead of /dev/kvm.
const Simulated = true

func openDevice() (int, error) { return sim.Open() }

func closeDescriptor(fd int) error { return sim.Close(fd) }

func (c *VCPU) enter() error {
	_, err := ioctl(c.fd, ioRun, 0)
	return err
}

func ioctl(fd int, req, arg uintptr) (int, error) { return sim.Ioctl(fd, req, arg, nil) }

func ioctlPtr[T any](fd int, req uintptr, arg *T) (int, error) {
	return sim.Ioctl(fd, req, 0, unsafe.Pointer(arg))
}
