package reconcile

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
)

var rolledBack = Disk{State: "outdated", Lost: true, Missing: "it is not the copy"}

func TestAMissingCopyIsReplacedOnlyOnceSuperseded(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*raftstate.Assignment)
		spawn  bool
	}{
		"the primary is solo":           {func(*raftstate.Assignment) {}, true},
		"the primary has no marker yet": {func(a *raftstate.Assignment) { a.CurrentDisk.Host = "b" }, false},
		"the primary may have died, too": {func(a *raftstate.Assignment) {
			a.Mode, a.Replica, a.Gone = raftstate.Protected, raftstatetest.B1, []raftstate.ProcessID{raftstatetest.B1}
		}, false},
	} {
		a := raftstatetest.Guest(raftstatetest.Solo)
		c.change(&a)
		p := Decide(View{Host: "b", Guest: a, Exists: true, Chosen: true, Disk: rolledBack})
		if p.Spawn != c.spawn || strings.Contains(p.Blocked, rolledBack.Missing) == c.spawn {
			t.Errorf("%s: %+v", name, p)
		}
	}
}

func TestAMissingCopyDoesNotResume(t *testing.T) {
	a := raftstatetest.Guest(raftstatetest.Solo)
	a.Mode, a.Suspended = raftstate.Stopped, raftstate.Suspension{Term: a.Term, Hosts: []string{"a"}}
	v := View{Host: "a", Guest: a, Exists: true, Resumes: true, Image: Image{Complete: true}, Disk: rolledBack}
	if p := Decide(v); p.Spawn || p.Propose != nil || !strings.Contains(p.Blocked, rolledBack.Missing) {
		t.Errorf("with the only image: %+v", p)
	}
	v.Guest.Suspended.Hosts = []string{"a", "b"}
	if p := Decide(v); len(p.Propose) != 1 || p.Propose[0].Kind != raftstate.ImageLost {
		t.Errorf("with a second image: %+v", p)
	}
	if v.Host = "b"; Decide(v).Propose != nil {
		t.Errorf("the other host gives up its image too: %+v", Decide(v))
	}
}

func TestAReplicaWhoseDiskWasReplacedEndsUnlessItMustTakeOver(t *testing.T) {
	a := raftstatetest.Guest(raftstatetest.Protected)
	v := View{Host: a.Replica.Host, Guest: a, Exists: true, Chosen: true, Disk: rolledBack, Processes: []Process{{ProcessID: a.Replica, Ready: true}}}
	if p := Decide(v); len(p.Abandon) != 1 || p.Spawn {
		t.Errorf("with a primary: %+v", p)
	}
	v.Guest.Gone = []raftstate.ProcessID{a.Primary}
	if p := Decide(v); p.Abandon != nil || p.Replica != a.Replica {
		t.Errorf("without a primary: %+v", p)
	}
}
