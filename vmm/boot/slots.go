package boot

import (
	"fmt"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// Values of Notify (ACPI 6.5, 5.6.6).
const (
	deviceCheck  = 1
	ejectRequest = 3
)

// hotPlug declares the host bridge's hot-pluggable slots from first on (ACPI 6.5, 6.3), or none if first is 0. Earlier
// slots are not declared, because systemd names a NIC by its slot number if it has one: ens1 instead of enp0s1.
func hotPlug(first int) []byte {
	if first == 0 {
		return nil
	}
	inserted, ejecting := []byte{amlLocal0}, []byte{amlLocal0 + 1}
	terms := [][]byte{portRegisters("SLTS", platform.SlotsPort, "SINS", "SASK", "SEJC")}
	notifications := [][]byte{op(amlStore, nameString("SINS"), inserted), op(amlStore, nameString("SASK"), ejecting)}
	for slot := first; slot <= platform.LastSlot; slot++ {
		name, bit := fmt.Sprintf("SL%02d", slot), integer(1<<slot)
		terms = append(terms, device(name,
			named("_ADR", integer(uint32(slot)<<16)),
			named("_SUN", integer(uint32(slot))),
			method("_EJ0", 1, op(amlStore, bit, nameString("SEJC")))))
		notify := func(register []byte, value uint32) []byte {
			return pkg([]byte{amlIf}, op(amlAnd, register, bit, []byte{amlNoTarget}), op(amlNotify, nameString(name), integer(value)))
		}
		notifications = append(notifications, notify(inserted, deviceCheck), notify(ejecting, ejectRequest))
	}
	return concat(append(terms, method("TELL", 0, notifications...))...)
}

// numberedSlots lets an imported NIC keep the name that systemd gave it under another hypervisor, such as ens192.
func numberedSlots(numbers []uint32) (aml []byte) {
	for i, number := range numbers {
		if slot := uint32(i + 1); number != 0 {
			aml = append(aml, device(fmt.Sprintf("SL%02d", slot), named("_ADR", integer(slot<<16)), named("_SUN", integer(number)))...)
		}
	}
	return aml
}

// hotPlugEvent builds the handler of the event that notifies the guest of changes in these slots.
func hotPlugEvent(first int) []byte {
	if first == 0 {
		return nil
	}
	return method(fmt.Sprintf("_E%02X", platform.GPESlots), 0, nameString(`\_SB.PCI0.TELL`))
}

// portRegisters declares consecutive 32-bit registers (19.6.100, 19.6.48).
func portRegisters(region string, port uint32, names ...string) []byte {
	const systemIO, dwordAccess, writeAsZeros = 1, 3, 2 << 5
	fields := [][]byte{nameString(region), {dwordAccess | writeAsZeros}}
	for _, name := range names {
		fields = append(fields, nameString(name), []byte{32})
	}
	return concat([]byte{amlExtPrefix, amlRegion}, nameString(region), []byte{systemIO}, integer(port), integer(uint32(4*len(names))),
		pkg([]byte{amlExtPrefix, amlField}, fields...))
}
