package kvm

import (
	"encoding/binary"
	"fmt"
)

// OffersHyperV reports whether KVM supports all of the Hyper-V interface that guests are offered. The newest
// requirement is CPUID enforcement, from Linux 5.14.
func (s *System) OffersHyperV() bool {
	return s.Extension(CapHyperVSynIC) != 0 && s.Extension(CapHyperVEnforceCPUID) != 0
}

// EnableHyperV enables the vCPU's synthetic interrupt controller, and restricts the guest to the features in the
// Hyper-V CPUID leaves. Otherwise it could use every feature of KVM, including some whose state is in no checkpoint
// (api.rst, 8.11 and 8.33).
func (c *VCPU) EnableHyperV() error {
	for _, a := range []enableCap{{cap: uint32(CapHyperVSynIC)}, {cap: uint32(CapHyperVEnforceCPUID), args: [4]uint64{1}}} {
		if _, err := ioctlPtr(c.fd, ioEnableCap, &a); err != nil {
			return fmt.Errorf("KVM_ENABLE_CAP %d of vCPU %d: %w", a.cap, c.ID(), err)
		}
	}
	return nil
}

// FinishHyperV completes an ExitHyperV. A hypercall that KVM passes to user space is rejected. The other exits only
// report that the guest has set a register.
func (c *VCPU) FinishHyperV() {
	const hypercall, invalidCode = 2, 2
	e := &c.run.exit // type u32; for a hypercall: input u64 at 8, result u64
	if binary.NativeEndian.Uint32(e[:]) == hypercall {
		binary.NativeEndian.PutUint64(e[16:], invalidCode)
	}
}
