package raftstate

import (
	"fmt"
	"slices"
)

// Hardware changes that can't be made while the guest is running or suspended are kept in Assignment.Waiting. They are
// applied to the Spec by the entry after which no process or image holds the guest's memory, so every process started
// from then on sees them.

// holdsMemory reports whether a process or a saved image may hold the guest's memory, which is valid only for the
// current hardware.
func (a Assignment) holdsMemory() bool { return a.Mode != Stopped || a.Suspended.Active() }

// Next returns the guest's spec with the pending changes applied.
func (a Assignment) Next() Spec {
	s, _ := a.Spec.with(a.Waiting, a.Term) // validated when the changes were queued
	return s
}

// With returns the assignment with the hardware change applied or queued, or why the change is rejected.
func (a Assignment) With(h Hardware) (_ Assignment, refused string) {
	if h.ChangesDevices() || h.TakeBack && a.Waiting.ChangesDevices() {
		a.Plugging = Plugging{Turn: a.Plugging.Turn + 1}
	}
	if h.TakeBack {
		a.Waiting = Hardware{}
	}
	if h, refused = a.splitDrops(h); refused != "" {
		return a, refused
	}
	if h, refused = a.assignSlots(h); refused != "" {
		return a, refused
	}
	if !a.holdsMemory() {
		if h.needsRestart(a.Spec) && a.Desired != DesiredStopped {
			return a, "the guest is about to start; stop it first"
		}
		refused = a.applyHardware(h.unplugged())
		return a, refused
	}
	if a.Suspended.Active() && !a.Spec.reflects(Hardware{DiskBytes: h.DiskBytes}) {
		return a, a.HardwareLocked()
	}
	if refused = a.applyHardware(Hardware{DiskBytes: h.DiskBytes, Cards: h.Cards}); refused != "" {
		return a, refused
	}
	h.DiskBytes, h.Cards = nil, nil
	// A host may be preparing that disk for hot plug.
	if n := max(len(h.DiskBuses), len(h.PhysicalBlocks)) - 1; n >= len(a.Spec.Disks)-len(a.Waiting.RemoveDisks) {
		return a, fmt.Sprintf("the guest has no disk %d yet, or is about to lose it", n)
	}
	for _, c := range h.NICs {
		if c.Card >= len(a.Spec.Nets)-len(a.Waiting.RemoveCards) {
			return a, fmt.Sprintf("the guest has no NIC %d yet, or is about to lose it", c.Card)
		}
	}
	before := a.Numbered()
	w := Hardware{
		DropCards: pendingDrops(a.Waiting.DropCards, h.DropCards, h.RemoveCards),
		DropDisks: pendingDrops(a.Waiting.DropDisks, h.DropDisks, h.RemoveDisks),
	}
	h.DropCards, h.DropDisks = nil, nil
	next, refused := before.with(h, a.Term)
	if refused == "" {
		_, refused = next.with(w, a.Term)
	}
	if refused != "" {
		return a, refused
	}
	if next.MemoryBytes != a.Spec.MemoryBytes {
		w.MemoryBytes = next.MemoryBytes
	}
	if next.CPUs != a.Spec.CPUs {
		w.CPUs = next.CPUs
	}
	if next.Clock != a.Spec.Clock {
		w.Clock = next.Clock
	}
	if next.Screen != a.Spec.Screen {
		w.Screen = &next.Screen
	}
	if next.Identity != a.Spec.Identity {
		w.Identity = &next.Identity
	}
	if next.Trust != a.Spec.Trust {
		w.Trust = &next.Trust
	}
	if next.Firmware != a.Spec.Firmware {
		w.Firmware = next.Firmware
	}
	if !a.Spec.hasBootDisk(next.BootDisk) {
		w.BootDisk = next.BootDisk
	}
	disks := min(len(a.Spec.Disks)-len(a.Waiting.RemoveDisks), len(before.Disks)-len(h.RemoveDisks))
	nics := min(len(a.Spec.Nets)-len(a.Waiting.RemoveCards), len(before.Nets)-len(h.RemoveCards))
	w.DiskBuses = diffBuses(a.Spec.Disks, next.Disks[:disks])
	w.PhysicalBlocks, w.NICs = diffPhysicalBlocks(a.Spec.Disks, next.Disks[:disks]), diffNICs(a.Spec.Nets, next.Nets[:nics])
	w.RemoveDisks, w.AddDisks = diffDevices(a.Spec.Disks, next.Disks, disks)
	w.RemoveCards, w.AddCards = diffDevices(a.Spec.Nets, next.Nets, nics)
	a.Waiting = w
	return a, ""
}

// diffDevices returns the devices to remove and add to turn current into next, given that the first keep devices
// remain.
func diffDevices[T any](current, next []T, keep int) (remove []int, add []T) {
	for n := keep; n < len(current); n++ {
		remove = append(remove, n)
	}
	return remove, append(add, next[keep:]...)
}

// applyHardware applies a hardware change to the Spec immediately.
func (a *Assignment) applyHardware(h Hardware) (refused string) {
	s, refused := a.Spec.with(h, a.Term)
	if refused != "" {
		return refused
	}
	// No host has a copy of these disks yet, so earlier markers are irrelevant.
	if !a.Spec.HasWritableDisk() && s.HasWritableDisk() || a.Mode == Stopped && s.hasOnlyNewDisks(a.Term) {
		a.CurrentDisk.Term, a.Unproven = 0, nil
	}
	a.Spec = s
	return ""
}

// applyPending applies the pending hardware changes if that is possible now.
func (a *Assignment) applyPending() {
	if !a.Waiting.IsZero() && !a.holdsMemory() && a.applyHardware(a.Waiting.unplugged()) == "" {
		a.Waiting = Hardware{}
	}
}

// clone copies h. Identity and Trust stay shared, because they are never modified.
func (h Hardware) clone() Hardware {
	h.DiskBytes, h.Cards = slices.Clone(h.DiskBytes), slices.Clone(h.Cards)
	h.DiskBuses, h.PhysicalBlocks, h.NICs = slices.Clone(h.DiskBuses), slices.Clone(h.PhysicalBlocks), slices.Clone(h.NICs)
	h.RemoveDisks, h.RemoveCards, h.DropCards = slices.Clone(h.RemoveDisks), slices.Clone(h.RemoveCards), slices.Clone(h.DropCards)
	h.AddDisks, h.AddCards, h.DropDisks = slices.Clone(h.AddDisks), slices.Clone(h.AddCards), slices.Clone(h.DropDisks)
	return h
}

// PendingChanges returns human-readable descriptions of the pending changes. size formats a byte count.
func (a Assignment) PendingChanges(size func(bytes uint64) string) (all []string) {
	w := a.Waiting
	add := func(cond bool, format string, args ...any) {
		if cond {
			all = append(all, fmt.Sprintf(format, args...))
		}
	}
	add(w.MemoryBytes != 0, "memory %s instead of %s", size(w.MemoryBytes), size(a.Spec.MemoryBytes))
	add(w.CPUs != 0, "vCPUs %d instead of %d", w.CPUs, a.Spec.CPUs)
	for n, bus := range w.DiskBuses {
		add(bus != "", "disk %d on the bus %s", n, bus)
	}
	for n, bytes := range w.PhysicalBlocks {
		add(bytes != 0, "disk %d with physical sectors of %d bytes", n, bytes)
	}
	for _, c := range w.NICs {
		add(c.Model != "", "NIC %d of model %s", c.Card, c.Model)
		add(c.MAC != "", "NIC %d with MAC address %s", c.Card, c.MAC)
	}
	add(w.Firmware != "", "firmware %s", w.Firmware)
	if w.BootDisk != nil {
		add(true, "boot from disk %d", *w.BootDisk)
	}
	for _, n := range slices.Concat(w.DropDisks, w.RemoveDisks) {
		add(true, "disk %d is removed", n)
	}
	for i, d := range w.AddDisks {
		add(true, "a new disk %d of %s", len(a.Spec.Disks)-len(w.RemoveDisks)+i, size(d.SizeBytes))
	}
	for _, n := range slices.Concat(w.DropCards, w.RemoveCards) {
		add(true, "NIC %d is removed", n)
	}
	for i, n := range w.AddCards {
		add(true, "a new NIC %d on %s", len(a.Spec.Nets)-len(w.RemoveCards)+i, n.Network())
	}
	add(w.Screen != nil && *w.Screen, "a screen")
	add(w.Screen != nil && !*w.Screen, "no screen")
	add(w.Clock != "", "clock %s", w.Clock)
	add(w.Identity != nil, "another identity")
	if w.Trust != nil {
		add(true, "firmware with %s", w.Trust.Description())
	}
	return all
}
