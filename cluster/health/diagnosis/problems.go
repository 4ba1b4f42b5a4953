package diagnosis

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
)

// problemRetention is how long a problem is shown after it was last seen, so that an intermittent one is logged once.
const problemRetention = time.Minute

// Problems tracks a daemon's problems that an operator should solve. The daemon keeps running despite them.
type Problems struct {
	all map[topic]observation
}

// topic identifies a problem while its text changes.
type topic struct{ code, subject string }

type observation struct {
	alarms.Fault
	seen time.Duration
}

// Update records the problems that are seen now, and returns the new ones.
func (t *Problems) Update(now time.Duration, seen []alarms.Fault) (fresh []alarms.Fault) {
	if t.all == nil {
		t.all = map[topic]observation{}
	}
	maps.DeleteFunc(t.all, func(_ topic, o observation) bool { return now-o.seen >= problemRetention })
	for _, s := range seen {
		k := topic{s.Code, s.Subject}
		if _, known := t.all[k]; !known {
			fresh = append(fresh, s)
		}
		t.all[k] = observation{s, now}
	}
	return fresh
}

// List returns all problems of the last minute.
func (t *Problems) List() (all []alarms.Fault) {
	for _, o := range t.all {
		all = append(all, o.Fault)
	}
	slices.SortFunc(all, func(a, b alarms.Fault) int {
		return cmp.Or(cmp.Compare(a.Code, b.Code), cmp.Compare(a.Subject, b.Subject))
	})
	return all
}
