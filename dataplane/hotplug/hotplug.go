// Package hotplug decides how a data-plane process handles disks and NICs that are added to or removed from a running
// guest (raftstate.Step). It does no I/O.
//
// A process opens a device before it reports ready, and closes it only after the device has left the assignment. The
// guest sees a device only while it is in the Spec. A replica therefore has every device that an epoch can refer to.
package hotplug

import (
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// View is the state of one process on which the decisions are based.
type View struct {
	Self  raftstate.ProcessID
	Guest raftstate.Assignment // the latest assignment
	Has   raftstate.Spec       // the spec with the devices that the machine has
	// Lacks holds the reasons why devices could not be opened, by raftstate.Place.Plug.
	Lacks map[uint32]string
	// Shown has a bit for each slot whose device the guest sees: currently on the primary, or in the latest epochs on
	// the replica.
	Shown uint32

	// Primary only: the machine is running, a replica is syncing, and the guest has the ACPI tables for hot plug.
	Runs, Fills, Pluggable bool
}

// isAssigned reports whether the assignment names this process, so that it runs the guest or may take over. Other
// processes are replaced when the guest's devices change.
func (v View) isAssigned() bool { return slices.Contains(v.Guest.ProcessIDs(), v.Self) }

func same(a, b raftstate.Device) bool {
	return a.Number == b.Number && (a.Card == nil) == (b.Card == nil) && a.Place() == b.Place()
}

func among(all []raftstate.Device, d raftstate.Device) bool {
	return slices.ContainsFunc(all, func(o raftstate.Device) bool { return same(o, d) })
}

// coming returns the devices that the assignment's steps add.
func coming(a raftstate.Assignment) (all []raftstate.Device) {
	for _, s := range a.Steps() {
		if !s.Remove {
			all = append(all, s.Device)
		}
	}
	return all
}

// Gone returns the devices that the process has and the guest will never need again, the last of each kind first.
func (v View) Gone() (all []raftstate.Device) {
	if !v.isAssigned() {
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

// Missing returns the devices that the process must open next. It includes a device of the Spec only if the process
// became the assigned replica just as that device was added.
func (v View) Missing() (all []raftstate.Device) {
	if !v.isAssigned() {
		return nil
	}
	for _, d := range append(v.Guest.Spec.Placed(), coming(v.Guest)...) {
		if d.Place().Plug != 0 && (d.Disk != nil && d.Number == len(v.Has.Disks) || d.Card != nil && d.Number == len(v.Has.Nets)) {
			all = append(all, d)
		}
	}
	return all
}

// DesiredStates maps the slot of each device in the Spec to true if the guest should have it, or false if it should
// eject it.
func (v View) DesiredStates() map[int]bool {
	wishes := map[int]bool{}
	for _, d := range v.Guest.Spec.Placed() {
		if v.isAssigned() && among(v.Has.Placed(), d) {
			wishes[d.Place().Slot] = !slices.ContainsFunc(v.Guest.Steps(), func(s raftstate.Step) bool { return s.Remove && same(s.Device, d) })
		}
	}
	return wishes
}

// Disks returns how many of installed.AllDisks belong to the guest: those in the Spec, plus one being added that the
// guest already sees.
func Disks(has raftstate.Spec, a raftstate.Assignment, shown uint32) int {
	n := len(has.AllDisks())
	for _, d := range has.Placed() {
		if d.Disk != nil && !among(a.Spec.Placed(), d) && (shown&(1<<d.Disk.Slot) == 0 || !among(coming(a), d)) {
			n--
		}
	}
	return n
}

// Decide returns the status for the daemon, and the steps for which the process is ready. status is nil if no change is
// pending.
func (v View) Decide() (told *ipc.Plugging, ready []raftstate.Ready) {
	steps, missing := v.Guest.Steps(), v.Missing()
	if !v.isAssigned() || len(steps)+len(missing) == 0 {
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
		case primary == s.Begun, primary && !v.Runs: // the peer's turn, or too early
		case primary && !v.Pluggable && !s.Remove:
			told.Stuck = append(told.Stuck, fmt.Sprintf("%v can't be plugged in: the guest OS does not handle hot plug. A guest booted by an earlier version does after its next reboot", s.Device))
		case primary && v.Fills: // the sync would have to restart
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
