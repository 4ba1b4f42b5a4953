package ipc

import (
	"reflect"
	"slices"
)

// OrderPlug brings a file of the device that Order.Plug names (raftstate.Place.Plug): the disk, which is at Order.Path, or one of the Order.Files queues of
// the tap whose name that is. Again is set for all but the first. Without a file, Order.Lacks says why there is none.
// A disk is followed by the files of its generation if Order.Generation is set, and then by that of its changed block tracking if it has one.
const OrderPlug = "plug"

// AdvancesGenerations is in Hello.Follows if the process takes Order.Generation.
const AdvancesGenerations = "generations"

// Plugging is what a process says of devices that come or go while its guest runs.
type Plugging struct {
	// Turn is that of the newest assignment of which it knows (raftstate.Plugging.Turn).
	Turn uint32 `json:"turn"`
	// Wants are the devices whose files it waits for, by raftstate.Place.Plug.
	Wants []uint32 `json:"wants,omitempty"`
	// Stuck says why steps can't be taken here.
	Stuck []string `json:"stuck,omitempty"`
	// Held are the devices that the guest was asked to let go of, and has not.
	Held []string `json:"held,omitempty"`
}

// Words is for people.
func (p *Plugging) Words() []string {
	all := slices.Clone(p.Stuck)
	for _, device := range p.Held {
		all = append(all, "the guest has not yet released "+device)
	}
	return all
}

// Equal reports that two say the same.
func (p *Plugging) Equal(o *Plugging) bool { return reflect.DeepEqual(p, o) }
