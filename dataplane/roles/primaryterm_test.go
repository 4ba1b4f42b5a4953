package roles

import (
	"testing"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestPrimaryTermEvents(t *testing.T) {
	a, b, c := raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "b", Incarnation: 2}, raftstate.ProcessID{Host: "c", Incarnation: 3}
	is := func(term raftstate.Term, primary, replica raftstate.ProcessID) raftstate.Assignment {
		mode := raftstate.Solo
		if !replica.IsZero() {
			mode = raftstate.Protected
		}
		return raftstate.Assignment{Guest: "db", Term: term, Mode: mode, Primary: primary, Replica: replica, Base: 7}
	}
	noProcess := raftstate.ProcessID{}
	for _, test := range []struct {
		name     string
		from, to raftstate.Assignment
		asked    raftstate.Command
		want     audit.Kind
		reason   any
	}{
		{"a replica may take over", is(1, a, noProcess), is(2, a, b), raftstate.Command{Kind: raftstate.Protect, Term: 1}, audit.Protect, nil},
		{"another replica", is(1, a, b), is(3, a, c), raftstate.Command{}, audit.Protect, nil},
		{"none may", is(2, a, b), is(3, a, noProcess), raftstate.Command{Kind: raftstate.GoSolo, Term: 2, Reason: "the link is down"}, audit.GoSolo, "the link is down"},
		{"given away", is(2, a, b), is(3, b, noProcess), raftstate.Command{Kind: raftstate.Surrender, Term: 2, Reason: "a page is damaged"}, audit.Surrender, "a page is damaged"},
		{"taken", is(2, a, b), is(3, b, noProcess), raftstate.Command{Kind: raftstate.GoSolo, Term: 2}, "", nil},
		{"taken, long after it had asked", is(4, a, b), is(5, b, noProcess), raftstate.Command{Kind: raftstate.Surrender, Term: 2}, "", nil},
		{"exchanged", is(2, a, b), is(3, b, a), raftstate.Command{Kind: raftstate.Switchover, Term: 2}, "", nil},
		{"another process's", is(2, b, noProcess), is(3, b, a), raftstate.Command{}, "", nil},
		{"the same again", is(2, a, b), is(2, a, b), raftstate.Command{}, "", nil},
		{"stopped", is(2, a, b), raftstate.Assignment{Term: 3, Mode: raftstate.Stopped}, raftstate.Command{Kind: raftstate.Stop, Term: 2}, "", nil},
		{"started", raftstate.Assignment{Term: 3, Mode: raftstate.Stopped}, is(4, a, noProcess), raftstate.Command{}, "", nil},
	} {
		kind, detail := primaryTermEvent(a, test.from, test.to, test.asked)
		if kind != test.want || detail["reason"] != test.reason {
			t.Errorf("%s: %q, %v", test.name, kind, detail)
		}
	}
}
