package web

import (
	"cmp"
	"slices"

	"github.com/pollux-ha/pollux/cluster/placement/admission"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// changes returns the lines of the review, and a request that is built from those lines and so contains nothing else.
func (e *guestEditor) changes(wanted raftstate.Spec) (all []difference, h raftstate.Hardware) {
	before, after := specValues(e.base), specValues(wanted)
	for _, k := range deviceKinds {
		after[k.id] = e.q[k.id]
	}
	for _, d := range differences(before, after) {
		row := -1 // of an existing device in wanted
		if d.kind != nil && d.number >= 0 {
			row = slices.Index(after[d.kind.id], before[d.kind.id][d.number])
		}
		switch {
		case d.kind == nil:
			changeMachine(&h, d.field, wanted)
		case d.field == "storage", d.kind == nicRows && slices.Contains(e.guest.Assignment.Waiting.DropCards, d.number),
			d.kind == diskRows && slices.Contains(e.guest.Assignment.Waiting.DropDisks, d.number):
			continue
		case d.kind == diskRows:
			changeDisk(&h, d, wanted.Disks, row)
		default:
			changeNIC(&h, d, wanted.Nets, row)
		}
		all = append(all, d)
	}
	return all, h
}

func changeMachine(h *raftstate.Hardware, field string, s raftstate.Spec) {
	switch field {
	case "memory":
		h.MemoryBytes = s.MemoryBytes
	case "cpus":
		h.CPUs = s.CPUs
	case "boot":
		h.Firmware = s.Firmware
	case "boot_disk":
		h.BootDisk = s.BootDisk
	case "screen":
		h.Screen = &s.Screen
	case "secure_boot", "tpm", "follow_firmware":
		h.Trust = &s.Trust
	case "clock":
		h.Clock = s.Clock
	case "uuid", "serial":
		h.Identity = &s.Identity
	}
}

func changeDisk(h *raftstate.Hardware, d difference, disks []raftstate.DiskSpec, row int) {
	switch {
	case d.number < 0:
		h.AddDisks = append(h.AddDisks, disks[len(disks)+d.number])
	case row < 0:
		h.RemoveDisks = append(h.RemoveDisks, d.number)
	case d.field == "disk":
		h.DiskBytes = appendAt(h.DiskBytes, d.number, disks[row].SizeBytes)
	case d.field == "bus":
		h.DiskBuses = appendAt(h.DiskBuses, d.number, cmp.Or(disks[row].Bus, raftstate.BusVirtio))
	}
}

// appendAt pads a list with zero values, which change nothing, so that value gets that index.
func appendAt[T any](list []T, index int, value T) []T {
	return append(append(list, make([]T, index-len(list))...), value)
}

func changeNIC(h *raftstate.Hardware, d difference, nics []raftstate.NetSpec, row int) {
	switch {
	case d.number < 0:
		h.AddCards = append(h.AddCards, nics[len(nics)+d.number])
	case row < 0:
		h.RemoveCards = append(h.RemoveCards, d.number)
	case d.field == "net":
		h.Cards = append(h.Cards, raftstate.NICConnectionChange{Card: d.number, Bridge: nics[row].Bridge})
	case d.field == "vlan":
		h.Cards = append(h.Cards, raftstate.NICConnectionChange{Card: d.number, VLAN: &nics[row].VLAN})
	case d.field == "cable" && nics[row].Pulled:
		h.Cards = append(h.Cards, raftstate.NICConnectionChange{Card: d.number, Cable: raftstate.Pulled})
	case d.field == "cable":
		h.Cards = append(h.Cards, raftstate.NICConnectionChange{Card: d.number, Cable: raftstate.Plugged})
	case d.field == "mac":
		h.NICs = append(h.NICs, raftstate.NICChange{Card: d.number, MAC: nics[row].MAC})
	case d.field == "model":
		h.NICs = append(h.NICs, raftstate.NICChange{Card: d.number, Model: cmp.Or(nics[row].Model, raftstate.NICVirtio)})
	}
}

// takesEffect returns when a change applies, according to the state machine's own preview of the request.
func takesEffect(d difference, after raftstate.Assignment) string {
	switch {
	case isPending(d, after.AfterHotplug()):
		return "At the next start"
	case isPending(d, after):
		return "Now, by hot plug"
	}
	return "Now"
}

func isPending(d difference, a raftstate.Assignment) bool {
	if d.field != "" {
		has, gets := values(specValues(a.Spec), d.field, d.number+1), values(specValues(a.Numbered()), d.field, d.number+1)
		return has[d.number] != gets[d.number]
	}
	w := a.Waiting
	added, removed := len(w.AddDisks), slices.Concat(w.RemoveDisks, w.DropDisks)
	if d.kind == nicRows {
		added, removed = len(w.AddCards), slices.Concat(w.RemoveCards, w.DropCards)
	}
	return d.number < 0 && -d.number <= added || slices.Contains(removed, d.number)
}

// reviewWarnings are those of the dry run that the review does not show anyway, and what has to be done inside the guest.
func reviewWarnings(dryRun []string, h raftstate.Hardware, after raftstate.Assignment) []string {
	all := slices.DeleteFunc(dryRun, func(w string) bool { return slices.Contains(admission.PendingWarnings(after), w) })
	add := func(applies bool, text string) {
		if applies {
			all = append(all, text)
		}
	}
	add(len(h.RemoveDisks) > 0, "Unmount the disk first: Linux releases it even while it is in use. Its file is kept on the hosts.")
	add(len(h.DiskBuses) > 0, "The guest needs a driver for the new bus to boot. In RHEL 9, first remove /etc/lvm/devices/system.devices.")
	add(slices.ContainsFunc(h.NICs, func(c raftstate.NICChange) bool { return c.Model != "" }), "Windows treats a NIC of another model as new, without its static addresses.")
	add(h.Trust != nil, "Suspend BitLocker first, or it will prompt for the recovery key.")
	add(h.Firmware != "", "The guest boots only if its disk has a boot loader for the new firmware.")
	return all
}
