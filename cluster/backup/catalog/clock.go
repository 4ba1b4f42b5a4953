package catalog

import (
	"context"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/retention"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// The retention clock measures the ages of restore points. It is a document that members advance only by time that they
// have measured on their monotonic clock since its last change. So it never runs ahead, whatever is done to system
// clocks, and it stops while the whole cluster is off.
const (
	clockKind = "retention-clock"
	// tickInterval is the most that the clock loses when a daemon restarts.
	tickInterval = time.Minute
)

// clock reads the retention clock.
func (c *Catalog) clock() (time.Time, docstore.Document) {
	d := c.deps.Node.Document(clockKind, "cluster")
	last, err := docstore.Read[time.Time](d)
	if err != nil { // it has not started
		return time.Now().UTC(), d
	}
	return last.Add(c.deps.Node.UnchangedFor(clockKind)), d
}

// tick advances the retention clock and returns its value. Afterwards this member knows everything that was committed
// before.
func (c *Catalog) tick(ctx context.Context) (now time.Time, err error) {
	err = retryConflicts(ctx, func() error {
		var d docstore.Document
		now, d = c.clock()
		return c.deps.Node.Post(ctx, d, now, "")
	})
	return now, err
}

// AdvanceClock keeps the retention clock running, on the leader.
func (c *Catalog) AdvanceClock(ctx context.Context) (err error) {
	if _, d := c.clock(); d.Version != 0 && c.deps.Node.IsLeader() && c.deps.Node.UnchangedFor(clockKind) >= tickInterval {
		_, err = c.tick(ctx)
	}
	return err
}

// enforces reports whether the cluster can have ages, locks and holds. That takes cluster level 5.
func (c *Catalog) enforces() bool { return c.deps.Node.CheckLevel(retention.Level) == nil }
