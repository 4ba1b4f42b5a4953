package hotplug

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestDecide(t *testing.T) {
	a, b := raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "b", Incarnation: 2}
	const slot = 1 << 7
	first, disk := raftstate.DiskSpec{SizeBytes: 1}, raftstate.DiskSpec{SizeBytes: 1, Place: raftstate.Place{Slot: 7, Plug: 3}}
	one, two := raftstate.Spec{Disks: []raftstate.DiskSpec{first}}, raftstate.Spec{Disks: []raftstate.DiskSpec{first, disk}}
	guest := func(s raftstate.Spec, w raftstate.Hardware, begun raftstate.Term) raftstate.Assignment {
		return raftstate.Assignment{Term: 5, Mode: raftstate.Protected, Primary: a, Replica: b, Spec: s, Waiting: w, Plugging: raftstate.Plugging{Turn: 3, Disk: begun}}
	}
	add, remove := raftstate.Hardware{AddDisks: []raftstate.DiskSpec{disk}}, raftstate.Hardware{RemoveDisks: []int{1}}
	primary := func(v View) View { v.Self, v.Running, v.Pluggable = a, true, true; return v }
	for name, c := range map[string]struct {
		v     View
		want  string
		disks int // that count as the guest's
	}{
		"the primary begins":            {primary(View{Guest: guest(one, add, 0), Installed: one}), "wants", 1},
		"and the replica waits":         {View{Self: b, Guest: guest(one, add, 0), Installed: one}, "", 1},
		"the primary has it":            {primary(View{Guest: guest(one, add, 0), Installed: two}), "ready", 1},
		"and has reported it":           {primary(View{Guest: guest(one, add, 5), Installed: two}), "", 1},
		"in an earlier term":            {primary(View{Guest: guest(one, add, 4), Installed: two}), "ready", 1},
		"the replica follows":           {View{Self: b, Guest: guest(one, add, 5), Installed: one}, "wants", 1},
		"and can't":                     {View{Self: b, Guest: guest(one, add, 5), Installed: one, OpenErrors: map[uint32]string{3: "no space"}}, "wants, on b: no space", 1},
		"the replica has it":            {View{Self: b, Guest: guest(one, add, 5), Installed: two}, "ready", 1},
		"and an epoch before its log":   {View{Self: b, Guest: guest(one, add, 5), Installed: two, Visible: slot}, "ready", 2},
		"the spec has it":               {primary(View{Guest: guest(two, raftstate.Hardware{}, 0), Installed: two}), "in", 2},
		"and a late replica has not":    {View{Self: b, Guest: guest(two, raftstate.Hardware{}, 0), Installed: one}, "wants", 1},
		"nor one that is syncing":       {View{Self: raftstate.ProcessID{Host: "b", Incarnation: 9}, Guest: guest(two, raftstate.Hardware{}, 0), Installed: one}, "", 1},
		"it is taken back":              {primary(View{Guest: guest(one, raftstate.Hardware{}, 0), Installed: two}), "gone", 1},
		"a guest of an earlier version": {View{Self: a, Running: true, Guest: guest(one, add, 0), Installed: one}, "does not handle", 1},
		"a replica is syncing":          {primary(View{Guest: guest(one, add, 0), Installed: one, Syncing: true}), "is synchronized", 1},
		"the guest holds on":            {primary(View{Guest: guest(two, remove, 0), Installed: two, Visible: slot}), "out, has not yet", 2},
		"it has let go":                 {primary(View{Guest: guest(two, remove, 0), Installed: two}), "out, ready", 2},
		"a state is not loaded yet":     {View{Self: a, Guest: guest(two, remove, 0), Installed: two}, "out", 2},
		"the replica's epoch has it":    {View{Self: b, Guest: guest(two, remove, 5), Installed: two, Visible: slot}, "out", 2},
		"the replica's epoch has not":   {View{Self: b, Guest: guest(two, remove, 5), Installed: two}, "out, ready", 2},
	} {
		var does []string
		note := func(is bool, word string) {
			if is {
				does = append(does, word)
			}
		}
		reported, ready := c.v.Decide()
		in, desired := c.v.DesiredStates()[7]
		note(len(c.v.Obsolete()) > 0, "gone")
		note(in, "in")
		note(desired && !in, "out")
		note(len(ready) > 0, "ready")
		if reported != nil {
			note(fmt.Sprint(reported.Wants) == "[3]", "wants")
			does = append(does, reported.Descriptions()...)
		}
		want := strings.FieldsFunc(c.want, func(r rune) bool { return r == ',' })
		ok := len(want) == len(does)
		for i := 0; ok && i < len(want); i++ {
			ok = strings.Contains(does[i], strings.TrimSpace(want[i]))
		}
		if disks := Disks(c.v.Installed, c.v.Guest, c.v.Visible); !ok || disks != c.disks {
			t.Errorf("%s: %q with %d disks, want %q with %d", name, does, disks, c.want, c.disks)
		}
	}
}
