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
	Self      raftstate.ProcessID
	Guest     raftstate.Assignment // the latest assignment
	Installed raftstate.Spec       // the spec with the devices that the machine has
	// OpenErrors holds the reasons why devices could not be opened, by raftstate.Place.Plug.
	OpenErrors map[uint32]string
	// Visible has a bit for each slot whose device the guest sees: currently on the primary, or in the latest epochs on
	// the replica.
	Visible uint32

	// Primary only: the machine is running, a replica is syncing, and the guest has the ACPI tables for hot plug.
	Running, Syncing, Pluggable bool
}

// isAssigned reports whether the assignment names this process, so that it runs the guest or may take over. Other
// processes are replaced when the guest's devices change.
func (v View) isAssigned() bool { return slices.Contains(v.Guest.ProcessIDs(), v.Self) }

func sameDevice(a, b raftstate.Device) bool {
	return a.Number == b.Number && (a.Card == nil) == (b.Card == nil) && a.Place() == b.Place()
}

func containsDevice(all []raftstate.Device, d raftstate.Device) bool {
	return slices.ContainsFunc(all, func(o raftstate.Device) bool { return sameDevice(o, d) })
}

// pendingAdds returns the devices that the assignment's steps add.
func pendingAdds(a raftstate.Assignment) (all []raftstate.Device) {
	for _, s := range a.Steps() {
		if !s.Remove {
			all = append(all, s.Device)
		}
	}
	return all
}

// Obsolete returns the devices that the process has and the guest will never need again, the last of each kind first.
func (v View) Obsolete() (all []raftstate.Device) {
	if !v.isAssigned() {
		return nil
	}
	needed := append(v.Guest.Spec.Placed(), pendingAdds(v.Guest)...)
	for _, d := range slices.Backward(v.Installed.Placed()) {
		if !containsDevice(needed, d) {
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
	for _, d := range append(v.Guest.Spec.Placed(), pendingAdds(v.Guest)...) {
		if d.Place().Plug != 0 && (d.Disk != nil && d.Number == len(v.Installed.Disks) || d.Card != nil && d.Number == len(v.Installed.Nets)) {
			all = append(all, d)
		}
	}
	return all
}

// DesiredStates maps the slot of each device in the Spec to true if the guest should have it, or false if it should
// eject it.
func (v View) DesiredStates() map[int]bool {
	states := map[int]bool{}
	for _, d := range v.Guest.Spec.Placed() {
		if v.isAssigned() && containsDevice(v.Installed.Placed(), d) {
			states[d.Place().Slot] = !slices.ContainsFunc(v.Guest.Steps(), func(s raftstate.Step) bool { return s.Remove && sameDevice(s.Device, d) })
		}
	}
	return states
}

// Disks returns how many of installed.AllDisks belong to the guest: those in the Spec, plus one being added that the
// guest already sees.
func Disks(installed raftstate.Spec, a raftstate.Assignment, visible uint32) int {
	n := len(installed.AllDisks())
	for _, d := range installed.Placed() {
		if d.Disk != nil && !containsDevice(a.Spec.Placed(), d) && (visible&(1<<d.Disk.Slot) == 0 || !containsDevice(pendingAdds(a), d)) {
			n--
		}
	}
	return n
}

// Decide returns the status for the daemon, and the steps for which the process is ready. status is nil if no change is
// pending.
func (v View) Decide() (status *ipc.Hotplug, ready []raftstate.Ready) {
	steps, missing := v.Guest.Steps(), v.Missing()
	if !v.isAssigned() || len(steps)+len(missing) == 0 {
		return nil, nil
	}
	status = &ipc.Hotplug{Turn: v.Guest.Plugging.Turn}
	want := func(d raftstate.Device) {
		status.Wants = append(status.Wants, d.Place().Plug)
		if why := v.OpenErrors[d.Place().Plug]; why != "" {
			status.Stuck = append(status.Stuck, fmt.Sprintf("%v can't be plugged in on %s: %s", d, v.Self.Host, why))
		}
	}
	for _, d := range missing {
		if containsDevice(v.Guest.Spec.Placed(), d) {
			want(d)
		}
	}
	primary := v.Guest.Primary == v.Self
	for _, s := range steps {
		visible := v.Visible&(1<<s.Place().Slot) != 0
		switch {
		case primary == s.Begun, primary && !v.Running: // the peer's turn, or too early
		case primary && !v.Pluggable && !s.Remove:
			status.Stuck = append(status.Stuck, fmt.Sprintf("%v can't be plugged in: the guest OS does not handle hot plug. A guest booted by an earlier version does after its next reboot", s.Device))
		case primary && v.Syncing: // the sync would have to restart
			status.Stuck = append(status.Stuck, fmt.Sprintf("%v is changed when the replica is synchronized", s.Device))
		case s.Remove && visible && primary:
			status.Held = append(status.Held, s.String())
		case s.Remove && !visible, !s.Remove && containsDevice(v.Installed.Placed(), s.Device):
			ready = append(ready, s.Ready)
		case !s.Remove && containsDevice(missing, s.Device):
			want(s.Device)
		}
	}
	return status, ready
}
