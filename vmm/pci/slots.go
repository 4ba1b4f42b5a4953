package pci

import (
	"encoding/binary"
	"fmt"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// slotWindow is what each slot has of the end of the PCI window, for a function that is inserted there. Its addresses then depend on its slot
// alone, and not on what came before it.
// Functions that need more have a largeSlotWindow below all of those.
const slotWindow, largeSlotWindow = 1 << 16, 1 << 17

// Insert puts a function into a slot of its own choice. The guest does not see it before Show.
func (h *Host) Insert(slot int, f *Function) error {
	if slot < 0 || slot >= slots || h.functions[slot] != nil {
		return fmt.Errorf("PCI slot %d is not free", slot)
	}
	defer func(next uint64) { h.next = next }(h.next)
	h.next, f.hidden = platform.PCIWindowEnd-uint64(slots-slot)*slotWindow, true
	if len(f.bars) > 0 && f.bars[0].size > slotWindow {
		h.next = platform.PCIWindowEnd - slots*slotWindow - uint64(slots-slot)*largeSlotWindow
	}
	return h.addAt(slot, f)
}

// Place is Insert, or Add where slot is 0.
func (h *Host) Place(slot int, f *Function) error {
	if slot == 0 {
		return h.Add(f)
	}
	return h.Insert(slot, f)
}

// Show says whether the function that was inserted into a slot is on the bus.
func (h *Host) Show(slot int, on bool) {
	h.functions[slot].hidden = !on
	h.remap()
}

// Remove frees the slot of a function that is not on the bus.
func (h *Host) Remove(slot int) { h.functions[slot] = nil }

// Notices are the registers by which the DSDT learns what has happened in slots for hot plug, and ejects their devices. Each has a bit for each
// slot. The two that are read are clear afterwards.
type Notices struct {
	Inserted, Asked uint32
	// Eject is called when the guest has let go of a slot's device.
	Eject func(slot int)
}

// Read implements bus.Handler.
func (n *Notices) Read(off uint64, data []byte) {
	clear(data)
	var register *uint32
	switch {
	case len(data) == 4 && off == platform.SlotsInserted:
		register = &n.Inserted
	case len(data) == 4 && off == platform.SlotsAsked:
		register = &n.Asked
	default:
		return
	}
	binary.LittleEndian.PutUint32(data, *register)
	*register = 0
}

// Write implements bus.Handler.
func (n *Notices) Write(off uint64, data []byte) {
	if len(data) != 4 || off != platform.SlotsEject {
		return
	}
	for slot := range slots {
		if binary.LittleEndian.Uint32(data)&(1<<slot) != 0 {
			n.Eject(slot)
		}
	}
}
