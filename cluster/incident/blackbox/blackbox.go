// Package blackbox writes a member's records for incidents: unplanned role changes and, on a host, its last minutes of
// measurements. Nothing waits for it, in particular no failover.
package blackbox

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// writeDelay leaves the disk free for the new primary's marker, for which the guest's output waits.
	writeDelay = 200 * time.Millisecond
	// maxAge is the age beyond which a decision starts no incident: other members have recorded it, or it is from an
	// earlier version.
	maxAge = time.Hour
	// maxQueued bounds the queued updates, and maxEarlier the records that are read at startup.
	maxQueued, maxEarlier = 20_000, 5000
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Name    string
	Log     *zap.Logger
	Records *eventqueue.Recorder
	Events  *audit.History
	// Votes reports whether this member records the changes of all guests, not only of its own.
	Votes    func() bool
	Isolated func() bool
	// Processes returns the guest processes on this host.
	Processes func() []string
	Proc      string // where /proc is mounted
	File      string // keeps the samples across a power failure
}

// Recorder is a member's black box.
type Recorder struct {
	p      Deps
	more   chan struct{}
	wanted atomic.Bool // the measurements should be logged

	mu    sync.Mutex
	queue []func(*incident.Tracker) []incident.Record
}

// New returns a Recorder that queues updates until Run is called.
func New(p Deps) *Recorder { return &Recorder{p: p, more: make(chan struct{}, 1)} }

// Decided queues a decision that Raft has applied. It does not block.
func (r *Recorder) Decided(d consensus.Decision) {
	now := time.Now()
	r.add(func(t *incident.Tracker) []incident.Record {
		own := slices.Contains(d.Before.Spec.Hosts, r.p.Name)
		if now.Sub(d.At) > maxAge || !own && !r.p.Votes() {
			d.Command = raftstate.Command{}
		}
		found := t.Decided(&d.Command, &d.Before, &d.After, d.At, now)
		if own && len(found) > 0 && found[0].Mark == incident.MarkChange {
			r.wanted.Store(true)
		}
		return found
	})
}

// Gone records that a member has stopped responding. It does not block.
func (r *Recorder) Gone(member string) {
	now := time.Now()
	r.add(func(t *incident.Tracker) []incident.Record {
		if r.p.Isolated() { // the fault may be on this member
			return nil
		}
		return t.Gone(member, now)
	})
}

func (r *Recorder) add(update func(*incident.Tracker) []incident.Record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.queue = append(r.queue, update); len(r.queue) > maxQueued {
		r.queue = r.queue[1:]
	}
	select {
	case r.more <- struct{}{}:
	default:
	}
}

// Run writes records until ctx ends. Decisions still queued then are replayed from Raft's log at the next start.
func (r *Recorder) Run(ctx context.Context) {
	tracker := incident.NewTracker(r.read(ctx, audit.Query{Filter: audit.Filter{Kinds: []audit.Kind{audit.Incident}}, Newest: maxEarlier}))
	for {
		select {
		case <-r.more:
		case <-ctx.Done():
		}
		if !throttle.Sleep(ctx, writeDelay) {
			return
		}
		r.mu.Lock()
		queue := r.queue
		r.queue = nil
		r.mu.Unlock()
		for _, update := range queue {
			for _, found := range update(tracker) {
				r.p.Records.Note(audit.Incident, found.Guest, found.Term, found.Map())
			}
		}
	}
}

// read returns records of this member's own log. A damaged log has an alarm of its own.
func (r *Recorder) read(ctx context.Context, q audit.Query) (all []incident.Record) {
	q.MayKeep = incident.Matters
	for e, err := range r.p.Events.Events(ctx, q) {
		if record, ok := incident.Read(e); ok && err == nil {
			all = append(all, record)
		}
	}
	return all
}
