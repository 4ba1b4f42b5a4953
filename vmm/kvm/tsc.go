package kvm

import "fmt"

// deviceAttr is struct kvm_device_attr. Its address field is a Go pointer, because an integer would not be updated when
// the goroutine's stack moves.
type deviceAttr struct {
	flags, group uint32
	attr         uint64
	addr         *uint64
}

// vCPU attribute KVM_VCPU_TSC_OFFSET in group KVM_VCPU_TSC_CTRL (Documentation/virt/kvm/devices/vcpu.rst, section 4).
const (
	vcpuTSCControl = 0
	vcpuTSCOffset  = 0
)

// HasTSCOffset reports whether the offset between the host's scaled TSC and the vCPU's can be set directly (Linux
// 5.16). Writes to the TSC itself are subject to KVM's synchronization heuristics.
func (c *VCPU) HasTSCOffset() bool {
	_, err := ioctlPtr(c.fd, ioHasDeviceAttr, &deviceAttr{group: vcpuTSCControl, attr: vcpuTSCOffset})
	return err == nil
}

// TSCOffset reads that offset.
func (c *VCPU) TSCOffset() (uint64, error) {
	var offset uint64
	a := deviceAttr{group: vcpuTSCControl, attr: vcpuTSCOffset, addr: &offset}
	if _, err := ioctlPtr(c.fd, ioGetDeviceAttr, &a); err != nil {
		return 0, fmt.Errorf("KVM_GET_DEVICE_ATTR, TSC offset of vCPU %d: %w", c.id, err)
	}
	return offset, nil
}

// SetTSCOffset sets that offset. vCPUs with the same offset and rate are synchronized.
func (c *VCPU) SetTSCOffset(offset uint64) error {
	a := deviceAttr{group: vcpuTSCControl, attr: vcpuTSCOffset, addr: &offset}
	if _, err := ioctlPtr(c.fd, ioSetDeviceAttr, &a); err != nil {
		return fmt.Errorf("KVM_SET_DEVICE_ATTR, TSC offset of vCPU %d to %#x: %w", c.id, offset, err)
	}
	return nil
}

// ClockPaused sets the flag in the guest's kvmclock page that marks it as having been stopped, so that it does not
// mistake the elapsed time for a lockup (KVM_KVMCLOCK_CTRL, api.rst, 4.74). It returns false if the guest doesn't use
// kvmclock.
func (c *VCPU) ClockPaused() bool {
	_, err := ioctl(c.fd, ioKVMClockCtrl, 0)
	return err == nil
}
