package reconcile

import (
	"cmp"
	"slices"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// Syncing is a guest of this host whose replica is being synchronized.
type Syncing struct {
	ipc.Sync
	Guest      string
	Switchover bool // a switchover is waiting for it
}

func (s Syncing) class() int {
	switch {
	case s.Switchover:
		return 0
	case s.Stage == ipc.StageDisks:
		return 1
	}
	return 2
}

// AwaitsTurn reports whether a guest's synchronization has to wait for another one to the same host. Switchovers come
// first, then all disks, then memory; within each, guests go in start order, and then by name.
func AwaitsTurn(guest string, all []Syncing, startAfter func(guest string) []string) bool {
	i := slices.IndexFunc(all, func(s Syncing) bool { return s.Guest == guest })
	if i < 0 {
		return false
	}
	own, depths := all[i], map[string]int{}
	var depth func(string) int
	depth = func(guest string) int {
		if _, known := depths[guest]; !known {
			depths[guest] = 0
			for _, first := range startAfter(guest) {
				depths[guest] = max(depth(first)+1, depths[guest])
			}
		}
		return depths[guest]
	}
	return slices.ContainsFunc(all, func(o Syncing) bool {
		return o.To == own.To && o.TakesTurn && cmp.Or(cmp.Compare(o.class(), own.class()), cmp.Compare(depth(o.Guest), depth(guest)), cmp.Compare(o.Guest, guest)) < 0
	})
}
