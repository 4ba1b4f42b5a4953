package notify

import (
	"context"
	"time"

	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/server/notify/deliver"
)

const (
	headsInterval = 24 * time.Hour
	headsRetry    = 5 * time.Minute
)

// Heads gives access to the heads of the sealed logs that this member holds. Unlike alarms, every member sends them, so
// that a dishonest member can't keep them inside the cluster.
type Heads struct {
	// All returns the cosigned heads, as checkpoints.
	All func() []string
	// Last returns when this member last sent them to a receiver before the daemon started; zero if never.
	Last func(ctx context.Context, receiver string) time.Time
	// Note logs a delivery, or the first of a series of failures.
	Note func(receiver string, err error)
	// Failing receives the delivery error, or nil if the heads arrived or are no longer wanted.
	Failing func(receiver string, err error)
}

// headsDelivery is the state of sending heads to one receiver.
type headsDelivery struct {
	version     uint64
	sent, tried time.Time
	failed      bool
}

// RunHeads sends the heads once a day to the receivers that want them, until ctx is done.
func (d *Notifier) RunHeads(ctx context.Context, h Heads) {
	deliveries := map[string]*headsDelivery{}
	for throttle.Sleep(ctx, pollInterval) {
		deliveries = d.sendHeads(ctx, h, deliveries, time.Now())
	}
}

func (d *Notifier) sendHeads(ctx context.Context, h Heads, before map[string]*headsDelivery, now time.Time) map[string]*headsDelivery {
	deliveries := map[string]*headsDelivery{}
	for _, r := range d.Receivers() {
		if !r.Heads {
			continue
		}
		e := before[r.Name]
		if e == nil {
			e = &headsDelivery{version: r.version, sent: h.Last(ctx, r.Name)}
		} else if e.version != r.version {
			e = &headsDelivery{version: r.version}
		}
		deliveries[r.Name] = e
		if now.Sub(e.sent).Abs() < headsInterval || now.Sub(e.tried) < headsRetry { // Abs: a clock that was ahead must not suppress them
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
		if deliveries[name] == nil {
			h.Failing(name, nil)
		}
	}
	return deliveries
}
