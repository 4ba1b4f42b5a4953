// Package observer records this member's observations of guests, and queries the other members for theirs. So the
// unprotected time is known even if any one member is lost or was down for a while.
//
// Sampling never waits for the disk: one goroutine samples, and another writes.
package observer

import (
	"context"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/events/history"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// heartbeatInterval is how often the store records that the last observations still hold. A power failure loses up
	// to this much.
	heartbeatInterval = time.Minute
	// idleInterval is the sampling interval while no guest is meant to run. A start triggers a sample at once.
	idleInterval = 10 * time.Minute
	// debounceDelay is the time from a guest's change to its sample. Further changes meanwhile share that sample.
	debounceDelay = 200 * time.Millisecond
	// clockStepThreshold is how far the wall clock may deviate from the elapsed time before it counts as stepped.
	clockStepThreshold = 5 * time.Second
	// maxQueuedBatches bounds the batches that wait for the disk, and flushTimeout the wait for them at shutdown.
	maxQueuedBatches = 256
	flushTimeout     = 2 * time.Second
	// Rate limit for the entries of a flapping guest. A change for the worse is always recorded, so the record errs on
	// the pessimistic side.
	entriesPerSecond, entriesBurst = 1.0 / 60, 200
	maxGuests                      = 8192
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Host string // this member
	Dir  string
	Log  *zap.Logger
	// Events is this member's event log.
	Events *audit.History
	// Logs reads all event logs of all members, present and former.
	Logs *history.History
	// Copies returns the sealed records of guests that this member holds. It may be nil.
	Copies func() []seal.Copy
	// Interval is the time between samples.
	Interval time.Duration
	// Guests yields all guests of the cluster, and Followed those that this member observes.
	Guests, Followed func() iter.Seq[*raftstate.Assignment]
	Exists           func(guest string) bool
	// Refresh fetches the members' status reports if they are stale. Evaluator returns a function that evaluates a guest's
	// health from them.
	Refresh   func(ctx context.Context)
	Evaluator func() func(raftstate.Assignment) health.Health
	// HasQuorum reports whether this member reaches a quorum and has caught up with the log.
	HasQuorum func() bool
	// Responds reports whether another member has responded recently.
	Responds func(member string) bool
	// InMaintenance reports whether a host is in maintenance.
	InMaintenance func(host string) bool
	// SiteOutage returns a guest's downtime in its last site failover, once that has ended. It may be nil.
	SiteOutage func(guest string) (site string, since, until time.Time)
	// Objectives returns the guests' objectives by name.
	Objectives func() map[string]availability.Objective
	// Others returns the other members, and Ask queries one of them.
	Others func() []string
	Ask    func(ctx context.Context, member, what string, in, out any) error
	// AskOverseer forwards a query to a member that follows all guests. If it returns false, this member must handle
	// the query.
	AskOverseer func(ctx context.Context, what string, in, out any) bool
	// Now returns the wall clock, and Boot the monotonic time since boot.
	Now  func() time.Time
	Boot func() time.Duration
}

// Availability records one member's observations.
type Availability struct {
	Deps
	store   store
	changed chan struct{}
	reading chan struct{} // semaphore: a hung disk blocks one goroutine, not one per query
	queue   chan batch
	written chan struct{} // closed when the writer has exited
	cache   historyCache
	// compared is the latest result of Watch.
	compared atomic.Pointer[comparison]

	// lost is the first batch that is missing from the files, or nil if none is.
	lost atomic.Pointer[batchID]

	// The following fields belong to the sampling goroutine.
	number        uint64 // of the last batch
	last          map[string]availability.Observation
	outages       map[string]time.Time // the end of each guest's last recorded SiteOutage
	lastWall      time.Time            // wall time of the last sample
	lastBoot      time.Duration        // time since boot of the last sample
	lastHeartbeat time.Duration        // time since boot of the last heartbeat
	changes       *throttle.Limiter
}

// batchID identifies a batch.
type batchID struct {
	number uint64
	at     time.Time
}

// batch holds entries that are written together. heartbeat records that the observations hold up to its time.
type batch struct {
	batchID
	entries   []availability.Entry
	now       []availability.Observation // all current observations, for a new file
	heartbeat bool
}

// New returns an Availability with no observations.
func New(p Deps) *Availability {
	c := &Availability{
		Deps: p, store: store{dir: p.Dir}, changed: make(chan struct{}, 1), reading: make(chan struct{}, 1), queue: make(chan batch, maxQueuedBatches),
		written: make(chan struct{}), last: map[string]availability.Observation{}, outages: map[string]time.Time{},
		changes: throttle.New(entriesPerSecond, entriesBurst, maxGuests),
	}
	c.cache.init()
	return c
}

// Nudge triggers a sample soon, because a guest has changed. It does not block.
func (c *Availability) Nudge() {
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// Run samples the guests until ctx ends.
func (c *Availability) Run(ctx context.Context) {
	go c.write() // may block on the disk forever
	defer func() {
		c.sample(ctx, true)
		close(c.queue)
		select {
		case <-c.written:
		case <-time.After(flushTimeout):
		}
	}()
	for {
		next := idleInterval
		if c.sample(ctx, false) {
			next = c.Interval
		}
		t := time.NewTimer(next)
		select {
		case <-t.C:
		case <-c.changed:
			if !throttle.Sleep(ctx, debounceDelay) {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// shouldRun reports whether a guest runs or is meant to.
func shouldRun(a *raftstate.Assignment) bool {
	return a.Mode != raftstate.Stopped || a.Desired == raftstate.DesiredRunning || a.Halted != ""
}

// siteOutage returns a guest's downtime in a site failover once. Recording it again after a restart is harmless.
func (c *Availability) siteOutage(guest string, now time.Time) (_ availability.Observation, isNew bool) {
	if c.SiteOutage == nil {
		return availability.Observation{}, false
	}
	site, since, until := c.SiteOutage(guest)
	if isNew = now.Sub(until) < 2*idleInterval && !c.outages[guest].Equal(until); isNew {
		c.outages[guest] = until
	}
	return availability.SiteOutage(guest, site, since, until), isNew
}

// sample queues the changes since the last sample. It reports whether any guest is meant to run.
func (c *Availability) sample(ctx context.Context, end bool) bool {
	guests := slices.DeleteFunc(slices.Collect(c.Followed()), (*raftstate.Assignment).IsTrial)
	busy := slices.ContainsFunc(guests, shouldRun)
	if !end && busy {
		c.Refresh(ctx)
	}
	now, boot := c.Now().Round(0), c.Boot()
	c.number++
	b := batch{batchID: batchID{c.number, now}}
	if !c.lastWall.IsZero() {
		was := c.lastWall.Add(boot - c.lastBoot)
		if off := now.Sub(was); off.Abs() > clockStepThreshold {
			b.entries = append(b.entries, availability.Entry{Away: &availability.Away{From: was, To: now}})
			clear(c.last)
		}
	}
	c.lastWall, c.lastBoot = now, boot
	majority, evaluate := c.HasQuorum(), c.Evaluator()
	there := map[string]bool{}
	for _, a := range guests {
		there[a.Guest] = true
		h := health.Health{State: health.Stopped}
		if shouldRun(a) {
			h = evaluate(*a)
		}
		before, known := c.last[a.Guest]
		l := availability.Observe(*a, h, c.Host, majority, c.Responds, before).WithMaintenance(*a, c.InMaintenance).KeepMaintenance(before)
		l.At = now
		if outage, isNew := c.siteOutage(a.Guest, now); isNew {
			b.entries = append(b.entries, availability.Entry{Observation: &outage})
		} else if known && (l.Same(before) || !l.Worse(before) && c.changes.Take(a.Guest, now) > 0) {
			continue
		}
		c.last[a.Guest] = l
		b.entries = append(b.entries, availability.Entry{Observation: &l})
	}
	for guest, l := range c.last {
		if there[guest] {
			continue
		}
		delete(c.last, guest)
		delete(c.outages, guest)
		if c.Exists(guest) {
			b.entries = append(b.entries, availability.Entry{Observation: new(availability.EndOfObservation(guest, now))})
		} else if l.State != availability.Stopped || l.Code != "" { // it was stopped and deleted since the last sample
			b.entries = append(b.entries, availability.Entry{Observation: &availability.Observation{At: now, Guest: guest, State: availability.Stopped, Visibility: l.Visibility}})
		}
	}
	busy = busy || c.lost.Load() != nil // keep sampling until the current state is written
	if b.heartbeat = end || busy && (c.lastHeartbeat == 0 || boot-c.lastHeartbeat >= heartbeatInterval); b.heartbeat {
		c.lastHeartbeat = boot
	}
	if len(b.entries) == 0 && !b.heartbeat {
		return busy
	}
	for _, l := range c.last {
		b.now = append(b.now, l)
	}
	select {
	case c.queue <- b:
	default: // the disk hangs
		c.lost.CompareAndSwap(nil, &b.batchID)
		busy = true
	}
	return busy
}
