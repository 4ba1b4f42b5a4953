package kvm

import (
	"encoding/binary"
	"fmt"
)

// OffersHyperV says whether KVM has all of Hyper-V's interface that a guest is shown. The newest part is that it keeps a guest to what CPUID
// offers, in Linux 5.14.
func (s *System) OffersHyperV() bool {
	return s.Extension(CapHyperVSynIC) != 0 && s.Extension(CapHyperVEnforceCPUID) != 0
}

// EnableHyperV gives the vCPU the synthetic interrupt controller, and keeps its guest to what Hyper-V's leaves of CPUID offer: it could use
// all that KVM has otherwise, also what no checkpoint holds (api.rst, 8.11 and 8.33).
func (c *VCPU) EnableHyperV() error {
	for _, a := range []enableCap{{cap: uint32(CapHyperVSynIC)}, {cap: uint32(CapHyperVEnforceCPUID), args: [4]uint64{1}}} {
		if _, err := ioctlPtr(c.fd, ioEnableCap, &a); err != nil {
			return fmt.Errorf("KVM_ENABLE_CAP %d of vCPU %d: %w", a.cap, c.ID(), err)
		}
	}
	return nil
}

// FinishHyperV answers an ExitHyperV. A hypercall that KVM leaves to us is refused. The others only tell that the guest has set a register.
func (c *VCPU) FinishHyperV() {
	const hypercall, invalidCode = 2, 2
	e := &c.run.exit // type u32; of a hypercall: input u64 at 8, result u64
	if binary.NativeEndian.Uint32(e[:]) == hypercall {
		binary.NativeEndian.PutUint64(e[16:], invalidCode)
	}
}
