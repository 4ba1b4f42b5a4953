// Package pci models bus 0 of a PCI host: configuration space, base address registers (BARs) that the guest may move,
// INTx lines and MSI-X.
//
// Sources: PCI Local Bus Specification 3.0 (configuration space, chapter 6; MSI-X, section 6.8; configuration mechanism
// #1, section 3.2.2.3.2) and PCI Express Base Specification 3.0, section 7.2.2 (ECAM).
//
// The device lock guards everything here, including constructors.
//
// The chipset is a Q35 with its ICH9 LPC bridge, modeled as far as firmware and drivers need (q35.go).
//
// The model also does the firmware's setup: when the guest starts, BARs are assigned, memory decoding is on, and ECAM
// is at the address in the ACPI tables. Firmware, if there is any, may move them. Without bus mastering, MSI-X messages
// stay pending; for memory accesses, each device must check Function.Master itself.
package pci
