package diagnosis

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
)

// problemRetention is how long a problem is shown after it was last seen, so that an intermittent one is logged once.
const troubleStays = time.Minute

// Problems tracks a daemon's problems that an operator should solve. The daemon keeps running despite them.
type Troubles struct {
	all map[topic]sight
}

// topic identifies a problem while its text changes.
type topic struct{ code, subject string }

type sight struct {
	alarms.Trouble
	seen time.Duration
}

// Update records the problems that are seen now, and returns the new ones.
func (t *Troubles) Take(now time.Duration, seen []alarms.Trouble) (fresh []alarms.Trouble) {
	if t.all == nil {
		t.all = map[topic]sight{}
	}
	maps.DeleteFunc(t.all, func(_ topic, o sight) bool { return now-o.seen >= troubleStays })
	for _, s := range seen {
		k := topic{s.Code, s.Subject}
		if _, known := t.all[k]; !known {
			fresh = append(fresh, s)
		}
		t.all[k] = sight{s, now}
	}
	return fresh
}

// List returns all problems of the last minute.
func (t *Troubles) List() (all []alarms.Trouble) {
	for _, o := range t.all {
		all = append(all, o.Trouble)
	}
	slices.SortFunc(all, func(a, b alarms.Trouble) int {
		return cmp.Or(cmp.Compare(a.Code, b.Code), cmp.Compare(a.Subject, b.Subject))
	})
	return all
}
