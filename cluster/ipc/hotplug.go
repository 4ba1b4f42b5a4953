package ipc

import (
	"reflect"
	"slices"
)

// CommandPlug passes a file of the device that Command.Plug identifies (raftstate.Place.Plug): either the disk at
// Command.Path, or one of the Command.Files queues of the tap with that name. Again is set on all but the first. If no
// file is attached, Command.Unavailable gives the reason. A disk is followed by its generation files if
// Command.Generation is set, and then by its changed block tracking file if it has one.
const CommandPlug = "plug"

// CapGenerations is in Hello.Capabilities if the process supports Command.Generation.
const CapGenerations = "generations"

// Hotplug is a process's status of devices that are being added or removed while the guest runs.
type Hotplug struct {
	// Turn is the raftstate.Plugging.Turn of the newest assignment that the process has received.
	Turn uint32 `json:"turn"`
	// Wants lists the devices whose files it is waiting for, by raftstate.Place.Plug.
	Wants []uint32 `json:"wants,omitempty"`
	// Stuck lists the reasons why steps can't proceed on this host.
	Stuck []string `json:"stuck,omitempty"`
	// Held lists the devices that the guest was asked to release, and has not.
	Held []string `json:"held,omitempty"`
}

// Descriptions describes the pending problems for display.
func (p *Hotplug) Descriptions() []string {
	all := slices.Clone(p.Stuck)
	for _, device := range p.Held {
		all = append(all, "the guest has not yet released "+device)
	}
	return all
}

// Equal reports whether p and o are deeply equal.
func (p *Hotplug) Equal(o *Hotplug) bool { return reflect.DeepEqual(p, o) }
