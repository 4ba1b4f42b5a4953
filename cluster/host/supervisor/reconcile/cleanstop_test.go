package reconcile

import (
	"fmt"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
)

func TestDecideAfterCleanStop(t *testing.T) {
	good, modified := Disk{State: "current", Term: 5}, Disk{State: "current", Term: 5, Modified: true}
	for _, c := range []struct {
		host, booter string
		synced       bool
		disk         Disk
		want         string
	}{
		{"b", "a", false, good, "disk-synced false"},
		{"b", "b", false, Disk{State: "outdated"}, ""},
		{"b", "b", false, Disk{State: "current", Term: 1}, ""},
		{"b", "a", true, good, ""},
		{"b", "b", true, good, "boot"},
		{"a", "b", true, good, ""},
		{"a", "a", true, good, "boot"},
		{"b", "b", true, modified, "disk-changed false"},
		{"b", "b", true, Disk{Lost: true}, "disk-changed false"},
		{"b", "b", true, Disk{ReadError: "no descriptor"}, ""},
		{"a", "a", true, modified, "disk-changed false"},
		{"a", "a", true, Disk{State: "current", Term: 4}, "disk-changed true"},
		{"a", "a", true, Disk{Lost: true}, "disk-changed true"},
		{"a", "a", true, Disk{ReadError: "no such device"}, "disk-changed true"},
		{"a", "a", false, Disk{ReadError: "no such device"}, ""},
		{"a", "a", false, Disk{Lost: true}, ""},
	} {
		a := raftstatetest.Guest(raftstatetest.Solo)
		a.Mode, a.Term, a.CleanStop = raftstate.Stopped, 5, raftstate.CleanStop{Term: 5, Replica: raftstatetest.B1, Epoch: 9, Synced: c.synced}
		p, got := Decide(View{Host: c.host, Guest: a, Exists: true, Disk: c.disk, Booter: c.booter}), ""
		if p.Boots() {
			got = "boot"
		}
		for _, s := range p.Propose {
			got += fmt.Sprintf("%s %v", s.Kind, s.NoMarker)
		}
		if got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
