package bench

import (
	"testing"

	"github.com/pollux-ha/pollux/tools/demo"
)

// Failovers that need an election are reported separately from those that the target applies to.
func TestFailoverRows(t *testing.T) {
	strike := func(leader string, ms float64) demo.Strike {
		return demo.Strike{Host: "a", HitPrimary: true, RaftLeader: leader, FailoverMs: ms / 2, WaitMs: ms, PhasesUs: map[string]float64{"detect": 1000, "decide": 2000}}
	}
	missed := strike("w", 999)
	missed.HitPrimary = false
	result := &demo.Result{Strikes: []demo.Strike{strike("w", 10), strike("w", 20), strike("b", 30), strike("a", 300), missed}}
	rows := failoverRows(failover{demo.Power, "power", 150}, result)
	if len(rows) != 3 {
		t.Fatalf("%d rows", len(rows))
	}
	for i, want := range []struct {
		samples int
		p50     float64
		target  bool
	}{{2, 10, true}, {1, 30, false}, {1, 300, false}} {
		if r := rows[i]; r.Samples != want.samples || r.P50 != want.p50 || (r.Target != nil) != want.target {
			t.Errorf("row %d: %+v", i, r)
		}
	}
	if p := rows[0].Phases["the rest"]; p.P50 != 7000 || p.Samples != 2 {
		t.Errorf("the rest: %+v", p)
	}
	// A process that is killed takes no leader with it.
	for _, r := range failoverRows(failover{demo.Kill, "kill", 30}, &demo.Result{Strikes: []demo.Strike{strike("a", 10)}}) {
		if r.Case == "kill, with an election" {
			t.Errorf("%+v", r)
		}
	}
}

func TestBaselineIsTheHigherOfBeforeAndAfter(t *testing.T) {
	var tape sampleSet
	p := tape.pair()
	for _, solo := range []samples{{90, 100, 500}, {60}, {80}, {70}} {
		*p.solo = append(*p.solo, solo...)
		tape.endSolo()
	}
	if got := tape.baseline(p.solo); got != 80 {
		t.Errorf("got %v, want the median of 100, 80 and 80", got)
	}
}

func TestTapeRewinds(t *testing.T) {
	var tape sampleSet
	p, s := tape.pair(), tape.samples()
	p.of(true).add(1)
	p.of(false).add(2)
	tape.mark()
	p.of(true).add(3)
	s.add(4)
	tape.rewind()
	if len(*p.protected) != 1 || len(*p.solo) != 1 || len(*s) != 0 {
		t.Errorf("%v, %v, %v", *p.protected, *p.solo, *s)
	}
}
