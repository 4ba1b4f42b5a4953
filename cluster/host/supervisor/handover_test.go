package supervisor

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
)

func TestWhichStopBecomesAHandover(t *testing.T) {
	var a raftstate.Assignment
	var stop raftstate.Command
	var h Handover
	for obstacle, change := range map[string]func(){
		"":                            func() {},
		"the replica would resume it": func() { a.Mirrored = false },
		"the log is behind":           func() { stop.Term++ },
		"an operator has stopped it":  func() { a.Desired = raftstate.DesiredStopped },
		"it is suspended":             func() { stop.Suspend = true },
		"the target is unfit":         func() { h.Fit = func() bool { return false } },
		"another replica":             func() { h.To.Incarnation++ },
		"a later process":             func() { h.From.Incarnation++ },
		"another command":             func() { stop.Kind = raftstate.GoSolo },
	} {
		a = raftstatetest.Guest(raftstatetest.Protected)
		a.Mirrored = true
		stop, h = raftstate.Command{Kind: raftstate.Stop, Term: a.Term, By: a.Primary}, Handover{From: a.Primary, To: a.Replica, Fit: func() bool { return true }}
		change()
		if _, ok := h.surrender(stop, a); ok != (obstacle == "") {
			t.Errorf("%q: %v", obstacle, ok)
		}
	}
}
