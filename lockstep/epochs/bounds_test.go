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
		"below the limit":        {1000, 70, Facts{Replica: Follows, Gated: true}, false},
		"by bytes":               {1000, 70, Facts{Replica: Follows, Gated: true, Written: 20 << 20}, true},
		"by the link":            {10, 6, Facts{Replica: Follows, Gated: true}, true},
		"disk writes alone":      {10, 0, Facts{Replica: Follows, Gated: true, Written: 6 << 20}, true},
		"no stream, no decision": {1000, 90, Facts{Gated: true}, false},
		"solo":                   {1000, 90, Facts{}, false},
	} {
		p := New(Limits{InFlight: 3, DirtyBudget: 64 * pagesPerMiB, WriteBytes: 8 << 20, Heartbeat: time.Second}, 0)
		p.Carried(c.linkMiB<<20, time.Second)
		c.facts.InFlight = 3
		p.Measured(c.facts, c.dirtyMiB*pagesPerMiB, time.Second)
		if stops := p.NeedsPause(c.facts) && !p.Paused(c.facts) && !p.Resumes(c.facts); stops != c.stops {
			t.Errorf("%s: stops: %t", name, stops)
		}
	}
}
