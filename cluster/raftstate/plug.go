package raftstate

import (
	"fmt"
	"slices"
)

// A disk or a network card comes to a running guest, or leaves it, in steps. The operator's order makes it wait (Assignment.Waiting). The primary says
// with Plug when it is ready for the change, and then the replica. The last of these entries changes the Spec. So whoever may run the guest has the
// device from then on, or does not need it any more. A new term makes void what was said, and a stop ends the waiting as it does for other hardware.

const (
	// builtIn is how many PCI slots the devices take that every guest has: console, entropy, balloon, watchdog, and the drive that it may get.
	builtIn = 5
	// LastSlot is the last PCI slot that the chipset leaves free.
	LastSlot = 30
)

// Place is where a device is that a guest has got after its creation. The others have none: they fill the first slots, in their order.
type Place struct {
	// Slot is its PCI slot, for good: the guest names the device by it.
	Slot int `json:"slot,omitempty" level:"3"`
	// Plug tells it from earlier devices of the same slot and number, where it has come while the guest ran.
	Plug uint32 `json:"plug,omitempty" level:"3"`
}

// Plugging is how far the Steps of a guest are.
type Plugging struct {
	// Turn rises whenever the Steps change.
	Turn uint32 `json:"turn,omitempty"`
	// Disk and Card are the terms in which the primary was ready for the step of that kind; 0: it was not.
	Disk Term `json:"disk,omitempty"`
	Card Term `json:"card,omitempty"`
}

// Ready names the step for which a process is ready.
type Ready struct {
	Turn uint32 `json:"turn"`
	Card bool   `json:"card,omitempty"` // the network card's, else the disk's
}

// Device is a disk or a network card of a guest.
type Device struct {
	Number int
	Disk   *DiskSpec // one of the two is nil
	Card   *NetSpec
}

// Place is the device's.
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

// Step is a device that can come or go while the guest runs.
type Step struct {
	Device
	Remove bool
	// Ready is what a process says when it is, and Begun that the primary has said it.
	Ready Ready
	Begun bool
}

// FirstSlot is the first of the PCI slots for devices that the guest gets after its creation.
func (s Spec) FirstSlot() int {
	return 1 + len(s.Disks) + len(s.Nets) - len(s.Placed()) + builtIn
}

// Placed are the devices that have a Place.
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

// checkPlaces says why the devices can't be where the spec has them. Guests find disks and cards in the order of their slots.
func (s Spec) checkPlaces() error {
	taken, last := map[int]bool{}, Device{}
	for _, d := range s.Placed() {
		slot, behind := d.Place().Slot, len(s.Disks)-d.Number
		if d.Card != nil {
			behind = len(s.Nets) - d.Number
		}
		switch {
		case slot < s.FirstSlot() || slot > LastSlot || taken[slot]:
			return fmt.Errorf("%v: slot = %d: a free one between %d and %d, or none", d, slot, s.FirstSlot(), LastSlot)
		case last != Device{} && (last.Card == nil) == (d.Card == nil) && last.Place().Slot > slot,
			behind > 1 && (d.Card != nil && s.Nets[d.Number+1].Slot == 0 || d.Disk != nil && s.Disks[d.Number+1].Slot == 0):
			return fmt.Errorf("%v: slot = %d: each device needs a later slot than the one of its kind before it", d, slot)
		}
		taken[slot], last = true, d
	}
	return nil
}

// place gives the devices that an order adds their places. The guest may have those that it has now for a while yet, so their slots are not free.
func (a *Assignment) place(h Hardware) (_ Hardware, refused string) {
	h = h.clone()
	taken, next := map[int]bool{}, a.Numbered()
	for _, d := range slices.Concat(a.Spec.Placed(), next.Placed()) {
		taken[d.Place().Slot] = true
	}
	give := func(p *Place, after int) int {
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
	var disk, card int // the slots of the last ones that stay
	if n := len(next.Disks) - len(h.RemoveDisks); n > 0 {
		disk = next.Disks[n-1].Slot
	}
	if n := len(next.Nets) - len(h.RemoveCards); n > 0 {
		card = next.Nets[n-1].Slot
	}
	for i := range h.AddDisks {
		disk = give(&h.AddDisks[i].Place, disk)
		a.Spec.assignID(&h.AddDisks[i], len(next.Disks)-len(h.RemoveDisks)+i)
	}
	for i := range h.AddCards {
		card = give(&h.AddCards[i].Place, card)
	}
	return h, refused
}

// unplugged is a change for a guest that does not run. Whatever a host had made ready to plug its devices in is not theirs.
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

// Devices says that disks or network cards come or go.
func (h Hardware) Devices() bool {
	return len(h.AddDisks)+len(h.RemoveDisks)+len(h.DropDisks)+len(h.AddCards)+len(h.RemoveCards) > 0
}

// Steps are the next disk and the next network card that come or go while the guest runs.
func (a Assignment) Steps() (all []Step) {
	for _, s := range a.next() {
		if a.Runs() && a.needsStop(s) == "" {
			all = append(all, s)
		}
	}
	return all
}

// Plugged is the guest once all its steps are taken.
func (a Assignment) Plugged() Assignment {
	a = a.Clone()
	for steps := a.Steps(); len(steps) > 0 && a.take(steps[0]) == ""; {
		steps = a.Steps()
	}
	return a
}

// Plugs is the part of Waits that needs no stop.
func (a Assignment) Plugs(size func(bytes uint64) string) []string {
	later := a.Plugged().Waits(size)
	return slices.DeleteFunc(a.Waits(size), func(what string) bool { return slices.Contains(later, what) })
}

// NeedStop says of the next disk and the next network card why they can't come or go while the guest runs.
func (a Assignment) NeedStop() (all []string) {
	for _, s := range a.next() {
		if why := a.needsStop(s); a.Runs() && why != "" {
			all = append(all, fmt.Sprintf("%v %s", s.Device, why))
		}
	}
	return all
}

// next are the first changes that wait, of disks and of cards. Devices go before others come, because these get their numbers.
func (a Assignment) next() (all []Step) {
	w, p := a.Waiting, a.Plugging
	disk := Step{Ready: Ready{Turn: p.Turn}, Begun: p.Disk == a.Term, Remove: len(w.RemoveDisks) > 0}
	if n := len(a.Spec.Disks); disk.Remove && n > 0 {
		disk.Device = Device{Number: n - 1, Disk: &a.Spec.Disks[n-1]}
	} else if len(w.AddDisks) > 0 {
		disk.Device = Device{Number: n, Disk: &w.AddDisks[0]}
	}
	card := Step{Ready: Ready{Turn: p.Turn, Card: true}, Begun: p.Card == a.Term, Remove: len(w.RemoveCards) > 0}
	if n := len(a.Spec.Nets); card.Remove && n > 0 {
		card.Device = Device{Number: n - 1, Card: &a.Spec.Nets[n-1]}
	} else if len(w.AddCards) > 0 {
		card.Device = Device{Number: n, Card: &w.AddCards[0]}
	}
	return slices.DeleteFunc([]Step{disk, card}, func(s Step) bool { return s.Device == Device{} })
}

func (a Assignment) needsStop(s Step) string {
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
	case s.Disk != nil && !others.KeepsState():
		return "needs another disk beside it that the guest can write to"
	}
	return ""
}

// plug takes a process's word that it is ready for a step.
func plug(a *Assignment, cmd Command) string {
	steps := a.Steps()
	i := slices.IndexFunc(steps, func(s Step) bool { return s.Ready == cmd.Ready })
	switch {
	case i < 0:
		return "no such change of the guest's devices is under way"
	case !slices.Contains(a.Parties(), cmd.By) || a.IsGone(cmd.By):
		return fmt.Sprintf("%v is neither the guest's primary nor its replica", cmd.By)
	case cmd.By != a.Primary && !steps[i].Begun:
		return "the primary is not ready yet"
	case cmd.By != a.Primary || a.Mode == Solo:
		return a.take(steps[i])
	case cmd.Ready.Card:
		a.Plugging.Card = a.Term
	default:
		a.Plugging.Disk = a.Term
	}
	return ""
}

// take makes a step part of the Spec.
func (a *Assignment) take(s Step) (refused string) {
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
	if refused = a.fit(h); refused != "" {
		return refused
	}
	// An empty list would not come back from a snapshot as it was.
	a.Waiting = w
	a.Waiting.RemoveDisks, a.Waiting.AddDisks = orNone(w.RemoveDisks), orNone(w.AddDisks)
	a.Waiting.RemoveCards, a.Waiting.AddCards = orNone(w.RemoveCards), orNone(w.AddCards)
	a.Plugging = Plugging{Turn: a.Plugging.Turn + 1}
	return ""
}

func orNone[T any](list []T) []T {
	if len(list) == 0 {
		return nil
	}
	return list
}
