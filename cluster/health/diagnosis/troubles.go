package diagnosis

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
)

// troubleStays is how long a trouble is shown after it was last seen. One that comes and goes is logged once.
const troubleStays = time.Minute

// Troubles are problems of a daemon that an operator should solve. The daemon goes on.
type Troubles struct {
	all map[topic]sight
}

// topic is what makes a trouble the same one while its text changes.
type topic struct{ code, subject string }

type sight struct {
	alarms.Trouble
	seen time.Duration
}

// Take takes the troubles that are seen now, and returns new ones.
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

// List returns all troubles of the last minute.
func (t *Troubles) List() (all []alarms.Trouble) {
	for _, o := range t.all {
		all = append(all, o.Trouble)
	}
	slices.SortFunc(all, func(a, b alarms.Trouble) int {
		return cmp.Or(cmp.Compare(a.Code, b.Code), cmp.Compare(a.Subject, b.Subject))
	})
	return all
}
