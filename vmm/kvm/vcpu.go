package kvm

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// VCPU is one virtual CPU. One thread calls Run. The other ioctls block until the vCPU has left the guest, so they are
// made by that thread too, or while the vCPU is known to be stopped.
type VCPU struct {
	fd, id int
	mem    []byte // the kvm_run page and what follows it
	run    *run
	bus    *busError
	ring   *DirtyRing
}

// CreateVCPU creates vCPU number id, which is also its APIC ID (api.rst, 4.7).
func (v *VM) CreateVCPU(id int) (*VCPU, error) {
	if err := catchBusErrors(); err != nil {
		return nil, err
	}
	fd, err := ioctl(v.fd, ioCreateVCPU, uintptr(id))
	if err != nil {
		return nil, fmt.Errorf("KVM_CREATE_VCPU %d: %w", id, err)
	}
	unix.CloseOnExec(fd)
	mem, err := unix.Mmap(fd, 0, v.runSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		_ = closeDescriptor(fd)
		return nil, fmt.Errorf("map the kvm_run structure of vCPU %d: %w", id, err)
	}
	c := &VCPU{fd: fd, id: id, mem: mem, run: runOf(mem), bus: new(busError)}
	if v.ringBytes > 0 {
		if c.ring, err = mapDirtyRing(fd, v.ringBytes); err != nil {
			return nil, errors.Join(fmt.Errorf("map the dirty ring of vCPU %d: %w", id, err), c.Close())
		}
	}
	return c, nil
}

// Close unmaps and closes the vCPU.
func (c *VCPU) Close() error {
	err := unix.Munmap(c.mem)
	if c.ring != nil {
		err = errors.Join(err, unix.Munmap(c.ring.mem))
	}
	c.mem, c.run, c.ring = nil, nil, nil
	return errors.Join(err, closeDescriptor(c.fd))
}

// ID returns the vCPU's number.
func (c *VCPU) ID() int { return c.id }
