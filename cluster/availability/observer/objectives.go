package observer

import (
	"context"
	"maps"
	"time"

	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// objectivesEvery is how often guests are compared with their objectives: each time all members read their whole month. Objectives that
	// have changed are looked at after objectivesSoon.
	objectivesEvery = 5 * time.Minute
	objectivesSoon  = 20 * time.Second
)

// Watch compares guests with their objectives until ctx ends.
func (c *Availability) Watch(ctx context.Context) {
	var last map[string]availability.Objective
	var at time.Duration // since boot
	for throttle.Sleep(ctx, objectivesSoon) {
		wanted := c.Objectives()
		if maps.Equal(wanted, last) && (len(wanted) == 0 || c.Boot()-at < objectivesEvery) {
			continue
		}
		if c.compare(ctx, wanted) {
			last, at = wanted, c.Boot()
		}
	}
}

// ComparedCall is the question for what a member has found.
const ComparedCall = "compared"

// comparison is how guests stand to some objectives.
type comparison struct {
	With  map[string]availability.Objective `json:"with"`
	Found []availability.Coverage           `json:"found"`
}

// AnswerCompared answers ComparedCall.
func (c *Availability) AnswerCompared(context.Context, pki.Peer, []byte) (any, error) {
	return c.compared.Load(), nil
}

// compare reports whether it could be done. If not, what was found last holds on.
func (c *Availability) compare(ctx context.Context, wanted map[string]availability.Objective) bool {
	var theirs comparison
	if len(wanted) > 0 && c.AskOverseer(ctx, ComparedCall, struct{}{}, &theirs) {
		c.compared.Store(&theirs)
		return maps.Equal(theirs.With, wanted) // else it is about to look
	}
	all := []availability.Coverage{}
	if len(wanted) > 0 {
		now := c.Now()
		from, to, _ := availability.Month("", now) // of a time that is one
		h, err := c.History(ctx, from, to, "")
		if err != nil {
			return false
		}
		for a := range c.Guests() {
			if o, has := wanted[a.Guest]; has {
				one, _ := h.In(a.Guest, from.Format("2006-01"), from, to, o)
				all = append(all, one)
			}
		}
	}
	c.compared.Store(&comparison{wanted, all})
	return true
}

// Compared are the guests that have an objective, in the present month and as of the last minutes.
func (c *Availability) Compared() []availability.Coverage {
	if all := c.compared.Load(); all != nil {
		return all.Found
	}
	return nil
}
