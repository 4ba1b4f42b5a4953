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
	// objectivesInterval is how often guests are compared with their objectives, which makes every member read its
	// whole month. A changed objective is noticed within objectivesPollInterval.
	objectivesInterval     = 5 * time.Minute
	objectivesPollInterval = 20 * time.Second
)

// Watch compares guests with their objectives until ctx ends.
func (c *Availability) Watch(ctx context.Context) {
	var last map[string]availability.Objective
	var at time.Duration // since boot
	for throttle.Sleep(ctx, objectivesPollInterval) {
		wanted := c.Objectives()
		if maps.Equal(wanted, last) && (len(wanted) == 0 || c.Boot()-at < objectivesInterval) {
			continue
		}
		if c.compare(ctx, wanted) {
			last, at = wanted, c.Boot()
		}
	}
}

// ComparedCall is the RPC that returns a member's latest comparison.
const ComparedCall = "compared"

// comparison is the coverage of guests against a set of objectives.
type comparison struct {
	With  map[string]availability.Objective `json:"with"`
	Found []availability.Coverage           `json:"found"`
}

// AnswerCompared handles ComparedCall.
func (c *Availability) AnswerCompared(context.Context, pki.Peer, []byte) (any, error) {
	return c.compared.Load(), nil
}

// compare updates the comparison and reports whether it succeeded. If not, the previous result stays.
func (c *Availability) compare(ctx context.Context, wanted map[string]availability.Objective) bool {
	var theirs comparison
	if len(wanted) > 0 && c.AskOverseer(ctx, ComparedCall, struct{}{}, &theirs) {
		c.compared.Store(&theirs)
		return maps.Equal(theirs.With, wanted) // if not, the overseer will catch up shortly
	}
	all := []availability.Coverage{}
	if len(wanted) > 0 {
		now := c.Now()
		from, to, _ := availability.Month("", now) // cannot fail for the current month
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

// Compared returns this month's coverage of the guests that have an objective. It may be a few minutes old.
func (c *Availability) Compared() []availability.Coverage {
	if all := c.compared.Load(); all != nil {
		return all.Found
	}
	return nil
}
