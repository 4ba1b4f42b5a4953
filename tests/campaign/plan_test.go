package campaign

import (
	"slices"
	"strings"
	"testing"
)

func TestWhatIsBornAtOnce(t *testing.T) {
	for _, c := range []struct {
		first, second Incident
		why           string // empty: the design bears it
	}{
		{Incident{Process, Primary}, Incident{Process, Replica}, "no copy"},
		{Incident{Process, Primary}, Incident{Daemon, Witness}, ""},
		{Incident{Process, Replica}, Incident{Power, Witness}, ""},
		// No daemon can request the replica's promotion.
		{Incident{Process, Primary}, Incident{Daemon, Replica}, "no process that asks"},
		{Incident{Process, Replica}, Incident{DaemonHang, Primary}, "no process that asks"},
		{Incident{Power, Primary}, Incident{Isolate, Witness}, "no majority"},
		{Incident{Daemon, Primary}, Incident{Daemon, Replica}, "no majority"},
		{Incident{Hang, Primary}, Incident{Memory, Replica}, "no copy"},
		// The link's loss may have made either of them the one that goes on.
		{Incident{Link, Primary}, Incident{Process, Replica}, "need not be"},
		{Incident{Process, Primary}, Incident{Deaf, Replica}, "need not be"},
		{Incident{Link, Primary}, Incident{Daemon, Replica}, ""},
		{Incident{Mute, Replica}, Incident{Hang, Witness}, ""},
		{Incident{Cable, Primary}, Incident{Power, Primary}, "hit already"},
		{Incident{Cable, Primary}, Incident{Disk, Replica}, "need not be"},
		{Incident{Link, Primary}, Incident{Loss, Replica}, "the line is hit"},
		{Incident{Daemon, Primary}, Incident{Process, Primary}, "hit already"},
		{Incident{Switchover, Guest}, Incident{Power, Primary}, ""},
		{Incident{Switchover, Guest}, Incident{Process, Replica}, ""},
		{Incident{Switchover, Guest}, Incident{Reset, Guest}, "alone"},
		{Incident{Reset, Guest}, Incident{Daemon, Witness}, "alone"},
	} {
		for _, order := range [][2]Incident{{c.first, c.second}, {c.second, c.first}} {
			s, err := State{}.Bear(order[0])
			if err != nil {
				t.Errorf("%v alone: %v", order[0], err)
			}
			_, err = s.Bear(order[1])
			if (err == nil) != (c.why == "") || err != nil && !strings.Contains(err.Error(), c.why) {
				t.Errorf("%v, then %v: %v, want %q", order[0], order[1], err, c.why)
			}
		}
	}
}

// A cluster that is already degraded tolerates less: a host that is being synced has no copy to continue from.
func TestWhatAnIncompleteClusterBears(t *testing.T) {
	syncing := State{Copies: []Target{Replica}}
	for i, want := range map[Incident]bool{
		{Process, Primary}: false, {Power, Primary}: false, {Memory, Primary}: false, {Daemon, Witness}: true, {Power, Witness}: true,
	} {
		if _, err := syncing.Bear(i); (err == nil) != want {
			t.Errorf("%v while the replica is being synced: %v", i, err)
		}
	}
}

func TestPlanDealsEverythingAndRepeats(t *testing.T) {
	p, err := NewPlan(7, nil)
	if err != nil {
		t.Fatal(err)
	}
	again, _ := NewPlan(7, nil)
	alone := make(map[Incident]int)
	pairs := 0
	for range (pairEvery + 1) * len(Incidents()) { // three rounds of the deck
		next := p.Next()
		if !slices.Equal(next, again.Next()) {
			t.Fatal("the same seed gives another plan")
		}
		var s State
		for _, i := range next {
			var err error
			if s, err = s.Bear(i); err != nil {
				t.Errorf("%v is planned: %v", next, err)
			}
		}
		if len(next) == 2 {
			pairs++
			continue
		}
		alone[next[0]]++
	}
	for _, i := range Incidents() {
		if alone[i] != pairEvery {
			t.Errorf("%v came %d times alone in %d rounds", i, alone[i], pairEvery)
		}
	}
	if pairs != len(Incidents()) {
		t.Errorf("%d pairs", pairs)
	}
}

func TestPlanOfSomeKinds(t *testing.T) {
	p, err := NewPlan(1, []Kind{Reset})
	if err != nil {
		t.Fatal(err)
	}
	for range 10 {
		if next := p.Next(); len(next) != 1 || next[0].Kind != Reset {
			t.Fatalf("%v", next)
		}
	}
	if _, err := NewPlan(1, []Kind{"flood"}); err == nil || !strings.Contains(err.Error(), "switchover") {
		t.Errorf("an unknown kind: %v", err)
	}
}
