// Package legacy models a PC's non-PCI devices: a 16550A at COM1, the CMOS with its RTC, the keyboard controller with
// or without keyboard and mouse, the ACPI power management block, the pvpanic port and the VM generation ID.
//
// Sources: National Semiconductor PC16550D data sheet (June 1995); Motorola MC146818A data sheet; ACPI Specification
// 6.5, section 4.8 (fixed hardware). KVM provides the PIC, IOAPIC and PIT.
//
// The device lock guards everything here, including constructors.
package legacy

import "github.com/pollux-ha/pollux/vmm/bus"

// ports adapts two functions for byte-wide registers to a bus.Handler. Wider accesses are split into bytes, as an ISA
// bridge does.
type ports struct {
	read  func(reg int) byte
	write func(reg int, v byte)
}

var _ bus.Handler = ports{}

func (p ports) Read(off uint64, data []byte) {
	for i := range data {
		data[i] = p.read(int(off) + i)
	}
}

func (p ports) Write(off uint64, data []byte) {
	for i, v := range data {
		p.write(int(off)+i, v)
	}
}
