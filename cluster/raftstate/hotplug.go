package raftstate

import (
	"fmt"
	"slices"
)

// Disks and NICs are hot-plugged and unplugged in steps. The operator's request becomes a pending change
// (Assignment.Waiting). The primary commits a Plug when it is ready for the change, and then the replica does. The last
// of these entries changes the Spec. From then on, every process that may run the guest has the device, or no longer
// needs it. A new term invalidates earlier Plug entries, and a stop applies the change like any other pending hardware
// change.

const (
	// builtInSlots is the number of PCI slots for the standard devices: console, entropy, balloon, watchdog, and the
	// optional CD-ROM drive.
	builtInSlots = 5
	// LastSlot is the last PCI slot that the chipset leaves free.
	LastSlot = 30
)

// Place is the PCI location of a device that was added after the guest's creation. The original devices have a zero
// Place, and occupy the first slots in order.
type Place struct {
	// Slot is the device's PCI slot. It never changes, because the guest derives the device's name from it.
	Slot int `json:"slot,omitempty" level:"3"`
	// Plug distinguishes a hot-plugged device from earlier devices with the same slot and number.
	Plug uint32 `json:"plug,omitempty" level:"3"`
}

// Plugging tracks the progress of a guest's Steps.
type Plugging struct {
	// Turn increases whenever the Steps change.
	Turn uint32 `json:"turn,omitempty"`
	// Disk and Card are the terms in which the primary reported ready for the disk step and the NIC step, or 0 if it
	// has not.
	Disk Term `json:"disk,omitempty"`
	Card Term `json:"card,omitempty"`
}

// Ready identifies the step for which a process is ready.
type Ready struct {
	Turn uint32 `json:"turn"`
	Card bool   `json:"card,omitempty"` // true for the NIC step, false for the disk step
}

// Device is one of a guest's disks or NICs.
type Device struct {
	Number int
	Disk   *DiskSpec // exactly one of Disk and Card is set
	Card   *NetSpec
}

// Place returns the device's PCI location.
func (d Device) Place() Place {
	if d.Card != nil {
		return d.Card.Place
	}
	return d.Disk.Place
}

func (d Device) String() string {
	if d.Card != nil {
		return fmt.Sprintf("network card %d", d.Number)
	}
	return fmt.Sprintf("disk %d", d.Number)
}

// Step is the addition or removal of one device while the guest runs.
type Step struct {
	Device
	Remove bool
	// Ready is the value that a process proposes when it is ready. Begun is true once the primary has committed it.
	Ready Ready
	Begun bool
}

// FirstSlot returns the first PCI slot for devices that are added after the guest's creation.
func (s Spec) FirstSlot() int {
	return 1 + len(s.Disks) + len(s.Nets) - len(s.Placed()) + builtInSlots
}

// Placed returns the devices that have a Place.
func (s Spec) Placed() (all []Device) {
	for i, d := range s.Disks {
		if d.Slot != 0 {
			all = append(all, Device{Number: i, Disk: &d})
		}
	}
	for i, n := range s.Nets {
		if n.Slot != 0 {
			all = append(all, Device{Number: i, Card: &n})
		}
	}
	return all
}

// checkPlaces validates the devices' PCI slots. Guests enumerate disks and NICs in slot order.
func (s Spec) checkPlaces() error {
	taken, last := map[int]bool{}, Device{}
	for _, d := range s.Placed() {
		slot, remaining := d.Place().Slot, len(s.Disks)-d.Number
		if d.Card != nil {
			remaining = len(s.Nets) - d.Number
		}
		switch {
		case slot < s.FirstSlot() || slot > LastSlot || taken[slot]:
			return fmt.Errorf("%v: slot = %d: a free one between %d and %d, or none", d, slot, s.FirstSlot(), LastSlot)
		case last != Device{} && (last.Card == nil) == (d.Card == nil) && last.Place().Slot > slot,
			remaining > 1 && (d.Card != nil && s.Nets[d.Number+1].Slot == 0 || d.Disk != nil && s.Disks[d.Number+1].Slot == 0):
			return fmt.Errorf("%v: slot = %d: each device needs a later slot than the one of its kind before it", d, slot)
		}
		taken[slot], last = true, d
	}
	return nil
}

// assignSlots assigns PCI slots to the devices that h adds. The guest may keep its current devices for a while, so their
// slots count as taken.
func (a *Assignment) assignSlots(h Hardware) (_ Hardware, refused string) {
	h = h.clone()
	taken, next := map[int]bool{}, a.Numbered()
	for _, d := range slices.Concat(a.Spec.Placed(), next.Placed()) {
		taken[d.Place().Slot] = true
	}
	assign := func(p *Place, after int) int {
		slot := max(after+1, a.Spec.FirstSlot())
		for taken[slot] {
			slot++
		}
		if slot > LastSlot {
			refused = "the guest's machine has no free PCI slot behind those of its other devices"
		}
		taken[slot] = true
		a.Plugging.Turn++
		*p = Place{Slot: slot, Plug: a.Plugging.Turn}
		return slot
	}
	var disk, nic int // slots of the last disk and the last NIC that remain
	if n := len(next.Disks) - len(h.RemoveDisks); n > 0 {
		disk = next.Disks[n-1].Slot
	}
	if n := len(next.Nets) - len(h.RemoveCards); n > 0 {
		nic = next.Nets[n-1].Slot
	}
	for i := range h.AddDisks {
		disk = assign(&h.AddDisks[i].Place, disk)
		a.Spec.assignID(&h.AddDisks[i], len(next.Disks)-len(h.RemoveDisks)+i)
	}
	for i := range h.AddCards {
		nic = assign(&h.AddCards[i].Place, nic)
	}
	return h, refused
}

// unplugged returns h for a guest that is not running. It clears Plug, so that anything a host had prepared for hot
// plug is not matched to these devices.
func (h Hardware) unplugged() Hardware {
	h = h.clone()
	for i := range h.AddDisks {
		h.AddDisks[i].Plug = 0
	}
	for i := range h.AddCards {
		h.AddCards[i].Plug = 0
	}
	return h
}

// ChangesDevices reports whether h adds or removes disks or NICs.
func (h Hardware) ChangesDevices() bool {
	return len(h.AddDisks)+len(h.RemoveDisks)+len(h.DropDisks)+len(h.AddCards)+len(h.RemoveCards) > 0
}

// Steps returns the next pending disk change and the next pending NIC change, if they can be made while the guest runs.
func (a Assignment) Steps() (all []Step) {
	for _, s := range a.nextSteps() {
		if a.Runs() && a.hotplugBlocker(s) == "" {
			all = append(all, s)
		}
	}
	return all
}

// AfterHotplug returns the assignment as it will be after all Steps.
func (a Assignment) AfterHotplug() Assignment {
	a = a.Clone()
	for steps := a.Steps(); len(steps) > 0 && a.applyStep(steps[0]) == ""; {
		steps = a.Steps()
	}
	return a
}

// PendingHotplugs returns the PendingChanges that need no stop.
func (a Assignment) PendingHotplugs(size func(bytes uint64) string) []string {
	later := a.AfterHotplug().PendingChanges(size)
	return slices.DeleteFunc(a.PendingChanges(size), func(what string) bool { return slices.Contains(later, what) })
}

// HotplugBlockers returns why the next pending disk change and NIC change can't be made while the guest runs.
func (a Assignment) HotplugBlockers() (all []string) {
	for _, s := range a.nextSteps() {
		if why := a.hotplugBlocker(s); a.Runs() && why != "" {
			all = append(all, fmt.Sprintf("%v %s", s.Device, why))
		}
	}
	return all
}

// nextSteps returns the first pending disk change and the first pending NIC change. Removals come first, because added
// devices reuse the numbers.
func (a Assignment) nextSteps() (all []Step) {
	w, p := a.Waiting, a.Plugging
	disk := Step{Ready: Ready{Turn: p.Turn}, Begun: p.Disk == a.Term, Remove: len(w.RemoveDisks) > 0}
	if n := len(a.Spec.Disks); disk.Remove && n > 0 {
		disk.Device = Device{Number: n - 1, Disk: &a.Spec.Disks[n-1]}
	} else if len(w.AddDisks) > 0 {
		disk.Device = Device{Number: n, Disk: &w.AddDisks[0]}
	}
	nic := Step{Ready: Ready{Turn: p.Turn, Card: true}, Begun: p.Card == a.Term, Remove: len(w.RemoveCards) > 0}
	if n := len(a.Spec.Nets); nic.Remove && n > 0 {
		nic.Device = Device{Number: n - 1, Card: &a.Spec.Nets[n-1]}
	} else if len(w.AddCards) > 0 {
		nic.Device = Device{Number: n, Card: &w.AddCards[0]}
	}
	return slices.DeleteFunc([]Step{disk, nic}, func(s Step) bool { return s.Device == Device{} })
}

func (a Assignment) hotplugBlocker(s Step) string {
	others := a.Spec
	if s.Disk != nil {
		others.Disks = others.Disks[:s.Number]
	}
	switch {
	case s.Place().Slot == 0:
		return "is one with which the guest was created, and has no slot for hot plug"
	case s.Disk != nil && s.Disk.ReadOnly && !s.Remove:
		return "is read-only, and the hosts have to compare their images first"
	case s.Disk != nil && a.Spec.hasBootDisk(&s.Number):
		return "is the boot disk"
	case s.Disk != nil && !others.HasWritableDisk():
		return "needs another disk beside it that the guest can write to"
	}
	return ""
}

// plug records that a process is ready for a step.
func plug(a *Assignment, cmd Command) string {
	steps := a.Steps()
	i := slices.IndexFunc(steps, func(s Step) bool { return s.Ready == cmd.Ready })
	switch {
	case i < 0:
		return "no such change of the guest's devices is under way"
	case !slices.Contains(a.ProcessIDs(), cmd.By) || a.IsGone(cmd.By):
		return fmt.Sprintf("%v is neither the guest's primary nor its replica", cmd.By)
	case cmd.By != a.Primary && !steps[i].Begun:
		return "the primary is not ready yet"
	case cmd.By != a.Primary || a.Mode == Solo:
		return a.applyStep(steps[i])
	case cmd.Ready.Card:
		a.Plugging.Card = a.Term
	default:
		a.Plugging.Disk = a.Term
	}
	return ""
}

// applyStep applies a step to the Spec.
func (a *Assignment) applyStep(s Step) (refused string) {
	var h Hardware
	w := a.Waiting
	switch last := func(n int) bool { return n == s.Number }; {
	case s.Disk != nil && s.Remove:
		h.RemoveDisks, w.RemoveDisks = []int{s.Number}, slices.DeleteFunc(w.RemoveDisks, last)
	case s.Disk != nil:
		h.AddDisks, w.AddDisks = w.AddDisks[:1], w.AddDisks[1:]
	case s.Remove:
		h.RemoveCards, w.RemoveCards = []int{s.Number}, slices.DeleteFunc(w.RemoveCards, last)
	default:
		h.AddCards, w.AddCards = w.AddCards[:1], w.AddCards[1:]
	}
	if refused = a.applyHardware(h); refused != "" {
		return refused
	}
	// Use nil for empty lists, which is how a snapshot restores them.
	a.Waiting = w
	a.Waiting.RemoveDisks, a.Waiting.AddDisks = nilIfEmpty(w.RemoveDisks), nilIfEmpty(w.AddDisks)
	a.Waiting.RemoveCards, a.Waiting.AddCards = nilIfEmpty(w.RemoveCards), nilIfEmpty(w.AddCards)
	a.Plugging = Plugging{Turn: a.Plugging.Turn + 1}
	return ""
}

func nilIfEmpty[T any](list []T) []T {
	if len(list) == 0 {
		return nil
	}
	return list
}
