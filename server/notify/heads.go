package notify

import (
	"context"
	"time"

	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/server/notify/deliver"
)

const (
	headsEvery = 24 * time.Hour
	headsRetry = 5 * time.Minute
)

// Heads are those of the sealed logs that this member holds. Unlike alarms they are sent by each member: one that has something to hide can't keep
// them in the cluster.
type Heads struct {
	// All are the cosigned ones, as checkpoints.
	All func() []string
	// Last is when this member has sent them to a receiver before its daemon began; zero: never.
	Last func(ctx context.Context, receiver string) time.Time
	// Note records that they were sent, or for the first time why not.
	Note func(receiver string, err error)
	// Failing is told why they don't arrive; nil: they do, or are not wanted any more.
	Failing func(receiver string, err error)
}

// errand is the heads' way to one receiver.
type errand struct {
	version     uint64
	sent, tried time.Time
	failed      bool
}

// RunHeads sends the heads once a day to the receivers that want them, until ctx ends.
func (d *Notifier) RunHeads(ctx context.Context, h Heads) {
	errands := map[string]*errand{}
	for throttle.Sleep(ctx, lookEvery) {
		errands = d.sendHeads(ctx, h, errands, time.Now())
	}
}

func (d *Notifier) sendHeads(ctx context.Context, h Heads, before map[string]*errand, now time.Time) map[string]*errand {
	errands := map[string]*errand{}
	for _, r := range d.Receivers() {
		if !r.Heads {
			continue
		}
		e := before[r.Name]
		if e == nil {
			e = &errand{version: r.version, sent: h.Last(ctx, r.Name)}
		} else if e.version != r.version {
			e = &errand{version: r.version}
		}
		errands[r.Name] = e
		if now.Sub(e.sent).Abs() < headsEvery || now.Sub(e.tried) < headsRetry { // a clock that was ahead does not stop them
			continue
		}
		all := h.All()
		if len(all) == 0 {
			continue
		}
		err := d.Send(ctx, r.Receiver, deliver.Letter{Heads: all, At: now, From: d.Member, Cluster: d.Cluster})
		if ctx.Err() != nil {
			break
		}
		if _, arrived := deliver.Missed(err); arrived {
			e.sent, err = now, nil
		}
		if err == nil || !e.failed {
			h.Note(r.Name, err)
		}
		e.tried, e.failed = now, err != nil
		h.Failing(r.Name, err)
	}
	for name := range before {
		if errands[name] == nil {
			h.Failing(name, nil)
		}
	}
	return errands
}
