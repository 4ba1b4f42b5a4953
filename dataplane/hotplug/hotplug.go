// Package hotplug decides what a guest's process does about disks and network cards that come or go while the guest runs (raftstate.Step). It does no I/O.
//
// A process gets a device before it says that it is ready, and gives it up only after the assignment has lost it. The guest sees a device only
// while the Spec has it. So a replica has every device that an epoch can show.
package hotplug

import (
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// View is what a process knows.
type View struct {
	Self  raftstate.ProcessID
	Guest raftstate.Assignment // the newest
	Has   raftstate.Spec       // with the devices that its machine has
	// Lacks says why devices could not be had, by raftstate.Place.Plug.
	Lacks map[uint32]string
	// Shown has a bit for each slot whose device the guest sees: now on the primary, in the last epochs on the replica.
	Shown uint32

	// Of the primary: its machine runs, a replica is being filled, and the guest has the ACPI tables for hot plug.
	Runs, Fills, Pluggable bool
}

// processID says that the process runs the guest, or may. Others are replaced when the guest's devices change.
func (v View) processID() bool { return slices.Contains(v.Guest.ProcessIDs(), v.Self) }

func same(a, b raftstate.Device) bool {
	return a.Number == b.Number && (a.Card == nil) == (b.Card == nil) && a.Place() == b.Place()
}

func among(all []raftstate.Device, d raftstate.Device) bool {
	return slices.ContainsFunc(all, func(o raftstate.Device) bool { return same(o, d) })
}

// coming are the devices that steps add.
func coming(a raftstate.Assignment) (all []raftstate.Device) {
	for _, s := range a.Steps() {
		if !s.Remove {
			all = append(all, s.Device)
		}
	}
	return all
}

// Gone are the devices that the process has and the guest will never need, the last of each kind first.
func (v View) Gone() (all []raftstate.Device) {
	if !v.processID() {
		return nil
	}
	needed := append(v.Guest.Spec.Placed(), coming(v.Guest)...)
	for _, d := range slices.Backward(v.Has.Placed()) {
		if !among(needed, d) {
			all = append(all, d)
		}
	}
	return all
}

// Missing are the devices that the process needs next. One of the Spec is among them only where a replica was entitled just as it came.
func (v View) Missing() (all []raftstate.Device) {
	if !v.processID() {
		return nil
	}
	for _, d := range append(v.Guest.Spec.Placed(), coming(v.Guest)...) {
		if d.Place().Plug != 0 && (d.Disk != nil && d.Number == len(v.Has.Disks) || d.Card != nil && d.Number == len(v.Has.Nets)) {
			all = append(all, d)
		}
	}
	return all
}

// DesiredStates says of the slots with the Spec's devices whether the guest should have them, or let go of them.
func (v View) DesiredStates() map[int]bool {
	wishes := map[int]bool{}
	for _, d := range v.Guest.Spec.Placed() {
		if v.processID() && among(v.Has.Placed(), d) {
			wishes[d.Place().Slot] = !slices.ContainsFunc(v.Guest.Steps(), func(s raftstate.Step) bool { return s.Remove && same(s.Device, d) })
		}
	}
	return wishes
}

// Disks is how many of AllDisks of a process are the guest's: those of the Spec, and one that comes and that the guest sees already.
func Disks(has raftstate.Spec, a raftstate.Assignment, shown uint32) int {
	n := len(has.AllDisks())
	for _, d := range has.Placed() {
		if d.Disk != nil && !among(a.Spec.Placed(), d) && (shown&(1<<d.Disk.Slot) == 0 || !among(coming(a), d)) {
			n--
		}
	}
	return n
}

// Decide returns what the daemon is told, and the steps for which the process says that it is ready. told is nil where nothing is on its way.
func (v View) Decide() (told *ipc.Plugging, ready []raftstate.Ready) {
	steps, missing := v.Guest.Steps(), v.Missing()
	if !v.processID() || len(steps)+len(missing) == 0 {
		return nil, nil
	}
	told = &ipc.Plugging{Turn: v.Guest.Plugging.Turn}
	want := func(d raftstate.Device) {
		told.Wants = append(told.Wants, d.Place().Plug)
		if why := v.Lacks[d.Place().Plug]; why != "" {
			told.Stuck = append(told.Stuck, fmt.Sprintf("%v can't be plugged in on %s: %s", d, v.Self.Host, why))
		}
	}
	for _, d := range missing {
		if among(v.Guest.Spec.Placed(), d) {
			want(d)
		}
	}
	primary := v.Guest.Primary == v.Self
	for _, s := range steps {
		shown := v.Shown&(1<<s.Place().Slot) != 0
		switch {
		case primary == s.Begun, primary && !v.Runs: // it is the other one's turn, or too early
		case primary && !v.Pluggable && !s.Remove:
			told.Stuck = append(told.Stuck, fmt.Sprintf("%v can't be plugged in: the guest OS does not handle hot plug. A guest booted by an earlier version does after its next reboot", s.Device))
		case primary && v.Fills: // the replica would have to begin anew
			told.Stuck = append(told.Stuck, fmt.Sprintf("%v is changed when the replica is synchronized", s.Device))
		case s.Remove && shown && primary:
			told.Held = append(told.Held, s.String())
		case s.Remove && !shown, !s.Remove && among(v.Has.Placed(), s.Device):
			ready = append(ready, s.Ready)
		case !s.Remove && among(missing, s.Device):
			want(s.Device)
		}
	}
	return told, ready
}
