package replicafsm

import (
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// The mirror of a starting guest never lets its disks be overwritten, and restarts the guest without a single epoch.
func TestMirrorOfAStartingGuest(t *testing.T) {
	a, b := raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "b", Incarnation: 1}
	started := raftstate.Assignment{Guest: "g", Term: 4, PrimaryTerm: 4, Mode: raftstate.Protected, Mirrored: true, Primary: a, Replica: b, Base: 1, BaseTerm: 4}
	core := New("g", b)
	core.Step(Applied{started})
	hello := Opened{Conn: 1, Host: "a", Term: 4, Primary: a, Replica: b}
	if out := core.Step(hello); len(out) != 1 || slices.Contains(out, Action(Prepare{Conn: 1})) {
		t.Errorf("a resync: %v", out)
	}
	if hello.Resume = true; !slices.Contains(core.Step(hello), Action(Welcome{Conn: 1, Last: 1})) {
		t.Error("the stream is not accepted")
	}

	core = New("g", b)
	started.Gone = []raftstate.ProcessID{a}
	core.Step(Applied{started})
	if q, ok := core.PendingProposal(); !ok || q.Kind != raftstate.Promote || q.Epoch != 1 || core.HoldsMemory() {
		t.Errorf("after the primary's exit: %+v", q)
	}
}

func TestPreseedOfAStoppedGuest(t *testing.T) {
	b := raftstate.ProcessID{Host: "b", Incarnation: 1}
	for name, c := range map[string]struct {
		from    string
		stop    raftstate.CleanStop
		accepts bool
	}{
		"the copy has begun":    {"a", raftstate.CleanStop{Term: 3, Replica: raftstate.ProcessID{Host: "b"}}, true},
		"from another host":     {"c", raftstate.CleanStop{Term: 3, Replica: raftstate.ProcessID{Host: "b"}}, false},
		"it is to another host": {"a", raftstate.CleanStop{Term: 3, Replica: raftstate.ProcessID{Host: "c"}}, false},
		"none has begun":        {"a", raftstate.CleanStop{}, false},
		"the disks are current": {"a", raftstate.CleanStop{Term: 3, Replica: raftstate.ProcessID{Host: "b"}, Synced: true}, false},
	} {
		core := New("g", b)
		core.Step(Applied{raftstate.Assignment{
			Guest: "g", Term: 3, Mode: raftstate.Stopped, CurrentDisk: raftstate.DiskCopy{Host: "a"}, CleanStop: c.stop, Spec: raftstate.Spec{Disks: []raftstate.DiskSpec{{SizeBytes: 1}}},
		}})
		if why := core.WhyNoPreseed(Opened{Host: c.from, Term: 3, Replica: b}); (why == "") != c.accepts {
			t.Errorf("%s: %q", name, why)
		}
	}
}
