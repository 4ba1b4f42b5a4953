package bench

import (
	"testing"

	"github.com/pollux-ha/pollux/tools/testbed"
)

// What is to be reached over a long link follows from its round trip, and from how long a reply takes without protection.
func TestCrossingRows(t *testing.T) {
	var record sampleSet
	p := newLinkDelayProbe(newBench(), &record).(*linkDelayProbe)
	p.near.one.add(1000) // a reply takes 1 ms
	p.near.fifty.add(10_000)
	for _, l := range p.far {
		l.one.add(180)
		l.fifty.add(5000)
	}
	rows := p.rows()
	if len(rows) != 2*len(p.far) {
		t.Fatalf("%d rows", len(rows))
	}
	for _, want := range []struct {
		row           int
		name          string
		ratio, target float64
		reached       bool
	}{
		{0, "SET, one client, round trip of 0.1 ms more", 0.18, 0.7727, false}, // 1.1 ms for each
		{2, "SET, one client, round trip of 5 ms more", 0.18, 0.1417, true},    // 6 ms
		{6, "SET, 50 clients, round trip of 5 ms more", 0.5, 0.425, true},      // 5 ms without protection, 10 with it
	} {
		r := rows[want.row]
		if r.ID != "P11" || r.Case != want.name || *r.Ratio != want.ratio || *r.Target != want.target || *r.Reached != want.reached {
			t.Errorf("row %d: %s, ratio %v, target %v, reached %v", want.row, r.Case, *r.Ratio, *r.Target, *r.Reached)
		}
	}
}

// A kernel that can't make a link longer is no reason to fail.
func TestCrossingIsLeftOut(t *testing.T) {
	var record sampleSet
	p := newLinkDelayProbe(newBench(), &record).(*linkDelayProbe)
	p.missing = testbed.ErrNoImpairment
	if err := p.collect(t.Context(), nil, true); err != nil {
		t.Error(err)
	}
	if rows := p.rows(); len(rows) > 0 {
		t.Errorf("rows of nothing: %+v", rows)
	}
}
