package pci

import (
	"encoding/binary"
	"fmt"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// slotWindow is the space reserved for each slot at the end of the PCI window, for a hot-plugged function. The
// function's addresses then depend only on its slot, not on what was added before it. Functions that need more get a
// largeSlotWindow, below all the small ones.
const slotWindow, largeSlotWindow = 1 << 16, 1 << 17

// Insert puts a function into the given slot. It is hidden from the guest until SetVisible.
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

// Place is Insert, or Add if slot is 0.
func (h *Host) Place(slot int, f *Function) error {
	if slot == 0 {
		return h.Add(f)
	}
	return h.Insert(slot, f)
}

// SetVisible sets whether the function inserted into a slot is visible on the bus.
func (h *Host) SetVisible(slot int, on bool) {
	h.functions[slot].hidden = !on
	h.remap()
}

// Remove frees the slot of a hidden function.
func (h *Host) Remove(slot int) { h.functions[slot] = nil }

// Notices are the hot-plug registers, through which the DSDT reads slot events and ejects devices. Each has one bit per
// slot. The two readable ones are cleared by a read.
type Notices struct {
	Inserted, EjectRequested uint32
	// Eject is called when the guest has released a slot's device.
	Eject func(slot int)
}

// Read implements bus.Handler.
func (n *Notices) Read(off uint64, data []byte) {
	clear(data)
	var register *uint32
	switch {
	case len(data) == 4 && off == platform.SlotsInserted:
		register = &n.Inserted
	case len(data) == 4 && off == platform.SlotsEjectRequested:
		register = &n.EjectRequested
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
