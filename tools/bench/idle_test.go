package bench

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tools/testbed"
)

// A baseline that is there for comparison does not decide whether the target is reached.
func TestBesideEvaluatesTheValue(t *testing.T) {
	r := row("P7", "case", "kB/s", samples{8}).atMost(10).withBaseline(0.5)
	if r.Reached == nil || !*r.Reached || r.Ratio != nil || *r.Baseline != 0.5 {
		t.Errorf("%+v", r)
	}
}

func TestIdlingRows(t *testing.T) {
	var record sampleSet
	p := newIdleProbe(newBench(), &record).(*idleProbe)
	begin := time.Unix(1, 0)
	p.add(usage{at: begin}, usage{at: begin.Add(2 * time.Second), primary: 10 * time.Millisecond, replica: 6 * time.Millisecond,
		daemons: 40 * time.Millisecond, wire: 30_000, control: 4_000}, true)
	p.add(usage{at: begin, primary: time.Second}, usage{at: begin.Add(time.Second), primary: time.Second + time.Millisecond}, false)
	rows := p.rows()
	for i, want := range []struct {
		value, baseline float64
		reached         bool
	}{{0.8, 0.1, true}, {15, 0, false}, {2, 0, false}, {2, 0, false}} {
		r := rows[i]
		if r.Value != want.value || r.Baseline == nil || *r.Baseline != want.baseline || (r.Reached != nil && *r.Reached) != want.reached {
			t.Errorf("%s: %+v", r.Case, r)
		}
	}
	if p := rows[0].Phases; p["primary"].P50 != 0.5 || p["replica"].P50 != 0.3 {
		t.Errorf("%+v", p)
	}
}

func TestSplitMemory(t *testing.T) {
	f := split(testbed.Memory{"/memfd:pollux-guest-ram": 128 << 20, "/memfd:pollux-healed-page": 1 << 20, "/usr/bin/pollux": 12 << 20, "": 40 << 20, "[stack]": 1 << 20})
	if f != (footprint{guest: 129, binary: 12, own: 41}) {
		t.Errorf("%+v", f)
	}
}
