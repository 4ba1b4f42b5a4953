package kvm

import "fmt"

// CreateIRQChip creates two 8259 PICs, an IOAPIC, and a LAPIC for each vCPU (api.rst, 4.24). Call it before creating
// vCPUs.
func (v *VM) CreateIRQChip() error {
	if _, err := ioctl(v.fd, ioCreateIRQChip, 0); err != nil {
		return fmt.Errorf("KVM_CREATE_IRQCHIP: %w", err)
	}
	return nil
}

// Chip numbers in IRQChip.
const (
	masterPIC = 0
	slavePIC  = 1
	IOAPIC    = 2
	IRQChips  = 3 // number of chips
)

// IOAPICInputs is the number of inputs of the IOAPIC.
const IOAPICInputs = 24

// route is struct kvm_irq_routing_entry for an input of a chip.
type route struct {
	gsi, kind, flags, _ uint32
	chip, pin           uint32
	_                   [24]byte
}

const routeToChip = 1 // KVM_IRQ_ROUTING_IRQCHIP

// routing is struct kvm_irq_routing with space for every input of the chips.
type routing struct {
	n, flags uint32
	routes   [16 + IOAPICInputs]route
}

// WireAsPC routes interrupt lines to the chips as on a PC (api.rst, 4.52). KVM's default routing differs in one
// respect: line 0, the timer's, must go to IOAPIC input 2, not input 0. PIC input 2 is the cascade from the second PIC.
func (v *VM) WireAsPC() error {
	var r routing
	add := func(gsi, chip, pin int) {
		r.routes[r.n] = route{gsi: uint32(gsi), kind: routeToChip, chip: uint32(chip), pin: uint32(pin)}
		r.n++
	}
	for gsi := range IOAPICInputs {
		switch {
		case gsi == 2:
			continue
		case gsi < 8:
			add(gsi, masterPIC, gsi)
		case gsi < 16:
			add(gsi, slavePIC, gsi-8)
		}
		if gsi == 0 {
			add(gsi, IOAPIC, 2)
		} else {
			add(gsi, IOAPIC, gsi)
		}
	}
	if _, err := ioctlPtr(v.fd, ioSetGSIRouting, &r); err != nil {
		return fmt.Errorf("KVM_SET_GSI_ROUTING: %w", err)
	}
	return nil
}

// IRQChip is struct kvm_irqchip: chip number, padding, 512 bytes of state.
type IRQChip [520]byte

// IRQChipState reads the state of a chip (api.rst, 4.26).
func (v *VM) IRQChipState(chip int, to *IRQChip) error {
	*to = IRQChip{byte(chip)}
	if _, err := ioctlPtr(v.fd, ioGetIRQChip, to); err != nil {
		return fmt.Errorf("KVM_GET_IRQCHIP %d: %w", chip, err)
	}
	return nil
}

// SetIRQChipState sets the state of a chip, whose number is in the first byte.
func (v *VM) SetIRQChipState(s *IRQChip) error {
	if _, err := ioctlPtr(v.fd, ioSetIRQChip, s); err != nil {
		return fmt.Errorf("KVM_SET_IRQCHIP %d: %w", s[0], err)
	}
	return nil
}

// SetLine sets the level of an input of the IOAPIC/PIC pair (api.rst, 4.25).
func (v *VM) SetLine(gsi int, level bool) error {
	a := [2]uint32{uint32(gsi), 0}
	if level {
		a[1] = 1
	}
	if _, err := ioctlPtr(v.fd, ioIRQLine, &a); err != nil {
		return fmt.Errorf("KVM_IRQ_LINE %d: %w", gsi, err)
	}
	return nil
}

type msi struct {
	addrLow, addrHigh, data, flags, devid uint32
	_                                     [12]byte
}

// SignalMSI delivers a message-signaled interrupt (api.rst, 4.70). When it returns, the interrupt is in the LAPIC. An
// irqfd may defer delivery to a work queue, and a checkpoint in between would miss the interrupt.
func (v *VM) SignalMSI(addr uint64, data uint32) error {
	a := msi{addrLow: uint32(addr), addrHigh: uint32(addr >> 32), data: data}
	if _, err := ioctlPtr(v.fd, ioSignalMSI, &a); err != nil {
		return fmt.Errorf("KVM_SIGNAL_MSI %#x to %#x: %w", data, addr, err)
	}
	return nil
}

type ioEventFD struct {
	datamatch, addr uint64
	len             uint32
	fd              int32
	flags           uint32
	_               [36]byte
}

const ioEventFDDeassign = 1 << 2

// AddIOEvent makes guest writes of any size and value to an MMIO address increment the eventfd fd, instead of exiting
// to user space (api.rst, 4.59). It uses length 0, which needs CapIOEventFDAnyLength.
func (v *VM) AddIOEvent(addr uint64, fd int) error {
	if _, err := ioctlPtr(v.fd, ioIOEventFD, &ioEventFD{addr: addr, fd: int32(fd)}); err != nil {
		return fmt.Errorf("KVM_IOEVENTFD at %#x: %w", addr, err)
	}
	return nil
}

// RemoveIOEvent undoes AddIOEvent.
func (v *VM) RemoveIOEvent(addr uint64, fd int) error {
	if _, err := ioctlPtr(v.fd, ioIOEventFD, &ioEventFD{addr: addr, fd: int32(fd), flags: ioEventFDDeassign}); err != nil {
		return fmt.Errorf("KVM_IOEVENTFD, taking back %#x: %w", addr, err)
	}
	return nil
}
