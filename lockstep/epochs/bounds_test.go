package epochs

import (
	"testing"
	"time"
)

func TestGuestStopsAtTheSizeLimit(t *testing.T) {
	const pagesPerMiB = 256
	for name, c := range map[string]struct {
		linkMiB, dirtyMiB int
		facts             Facts
		stops             bool
	}{
		"below the limit":        {1000, 70, Facts{Replica: InSync, Gated: true}, false},
		"by bytes":               {1000, 70, Facts{Replica: InSync, Gated: true, Written: 20 << 20}, true},
		"by the link":            {10, 6, Facts{Replica: InSync, Gated: true}, true},
		"disk writes alone":      {10, 0, Facts{Replica: InSync, Gated: true, Written: 6 << 20}, true},
		"no stream, no decision": {1000, 90, Facts{Gated: true}, false},
		"solo":                   {1000, 90, Facts{}, false},
	} {
		p := New(Limits{InFlight: 3, DirtyBudget: 64 * pagesPerMiB, WriteBytes: 8 << 20, Heartbeat: time.Second}, 0)
		p.Transmitted(c.linkMiB<<20, time.Second)
		c.facts.InFlight = 3
		p.Measured(c.facts, c.dirtyMiB*pagesPerMiB, time.Second)
		if stops := p.NeedsPause(c.facts) && !p.Paused(c.facts) && !p.Resumes(c.facts); stops != c.stops {
			t.Errorf("%s: stops: %t", name, stops)
		}
	}
}

func TestAVCPUsCountEnforcesTheSizeLimit(t *testing.T) {
	const pagesPerMiB = 256
	for name, c := range map[string]struct {
		linkMiB int
		slices  []int // dirty MiB after each; only the last may reach the limit
		reaches bool
	}{
		"above the dirty budget, below the limit": {1000, []int{10, 20, 30, 40, 50, 60, 64}, false},
		"the next slice may exceed it":            {1000, []int{20, 50}, true},
		"a slow slice follows a fast one":         {1000, []int{30, 40}, true},
		"a working set that fits a slow link":     {10, []int{4, 4, 4}, false},
		"one that does not":                       {10, []int{4, 6}, true},
	} {
		for _, inFlight := range []int{0, 3} {
			p := New(Limits{InFlight: 3, DirtyBudget: 32 * pagesPerMiB, WriteBytes: 8 << 20, Heartbeat: time.Second}, 0)
			p.Transmitted(c.linkMiB<<20, time.Second)
			f := Facts{Replica: InSync, Gated: true, InFlight: inFlight}
			for i, dirty := range c.slices {
				p.Grew(f, dirty*pagesPerMiB)
				if want := c.reaches && i == len(c.slices)-1; p.NeedsPause(f) != want {
					t.Fatalf("%s, %d in flight: pause at %d MiB: want %t", name, inFlight, dirty, want)
				}
			}
			if !c.reaches {
				continue
			}
			p.Measured(f, c.slices[0]*pagesPerMiB, 0) // an older count does not undo it
			if captures, resumes := p.Paused(f), p.Resumes(f); captures != (inFlight == 0) || resumes != captures {
				t.Errorf("%s, %d in flight: captures: %t, resumes: %t", name, inFlight, captures, resumes)
			}
		}
	}
}
