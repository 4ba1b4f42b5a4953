package eventqueue

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// maxPendingAssignments bounds the decisions that wait for the event log. A witness that catches up gets thousands
	// at once.
	maxPendingAssignments = 100_000
	// assignmentsRetryDelay is the delay after a failed write.
	assignmentsRetryDelay = time.Second
	// bySnapshot is the "change" of an assignment that arrived in a Raft snapshot.
	bySnapshot = "snapshot"
)

// Assignments logs, on a witness, who may run each guest. A witness runs no guests, so its record is impartial. Raft
// never waits for it.
type Assignments struct {
	cluster string // cluster ID; another cluster reuses the same indexes
	log     *zap.Logger
	more    chan struct{}

	mu      sync.Mutex
	waiting []audit.Event
}

// NewAssignments returns the assignment recorder for a cluster's witness.
func NewAssignments(cluster string, log *zap.Logger) *Assignments {
	return &Assignments{cluster: cluster, log: log, more: make(chan struct{}, 1)}
}

// Add queues a decision that Raft has applied. It does not block.
func (r *Assignments) Add(d consensus.Decision) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.waiting) >= maxPendingAssignments {
		r.log.Error("the event log does not keep up; the record of an assignment is lost", zap.Uint64("index", d.Index))
		return
	}
	r.waiting = append(r.waiting, r.event(&d))
	select {
	case r.more <- struct{}{}:
	default:
	}
}

func (r *Assignments) event(d *consensus.Decision) audit.Event {
	detail := map[string]any{"cluster": r.cluster, "index": d.Index, "change": cmp.Or(string(d.Command.Kind), bySnapshot)}
	set := func(key string, value any, is bool) {
		if is {
			detail[key] = value
		}
	}
	set("mode", string(d.After.ReportedMode()), d.After.Guest != "")
	set("primary", d.After.Primary.String(), d.After.Runs())
	set("replica", d.After.Replica.String(), d.After.Mode == raftstate.Protected)
	set("restarted", true, d.After.Restarts() && d.After.Restarted == d.After.Term)
	set("from_mode", string(d.Before.ReportedMode()), d.Before.Guest != "")
	set("from_term", uint64(d.Before.Term), d.Before.Guest != "")
	set("from_primary", d.Before.Primary.String(), d.Before.Runs())
	set("asked_by", d.Command.By.String(), !d.Command.By.IsZero())
	set("epoch", uint64(d.Command.Epoch), d.Command.Epoch != 0)
	set("reason", d.Command.Reason, d.Command.Reason != "")
	set("accepted_loss", d.Command.AcceptLoss, d.Command.AcceptLoss != "")
	set("decided", d.At.UTC(), !d.At.IsZero())
	if d.After.Guest == "" {
		detail["change"] = string(raftstate.Delete)
	}
	return audit.Event{Time: time.Now(), Kind: audit.Assignment, Guest: cmp.Or(d.After.Guest, d.Before.Guest), Term: uint64(d.After.Term), Actor: "daemon", Detail: detail}
}

// Run writes decisions until ctx ends, skipping those already in the log. Any that remain are replayed from Raft's log
// at the next start.
func (r *Assignments) Run(ctx context.Context, to *audit.Log, history *audit.History) {
	through, _ := r.newest(ctx, history, "")
	for {
		select {
		case <-r.more:
		case <-ctx.Done():
			return
		}
		r.mu.Lock()
		events := r.waiting
		r.waiting = nil
		r.mu.Unlock()
		for _, e := range events {
			index, _ := e.Detail["index"].(uint64)
			known := index <= through
			if e.Detail["change"] == bySnapshot { // a snapshot has all guests under one index, most of them unchanged
				newest, term := r.newest(ctx, history, e.Guest)
				known = newest >= index || newest > 0 && term == e.Term
			}
			if !known && !r.write(ctx, to, e) {
				return
			}
		}
	}
}

// write retries while the log is unwritable. It returns false if ctx ends first.
func (r *Assignments) write(ctx context.Context, to *audit.Log, e audit.Event) bool {
	for {
		err := to.Append(ctx, e)
		switch {
		case ctx.Err() != nil:
			return false
		case err == nil:
			return true
		case to.Unwritable() == nil:
			r.log.Error("an event can't be written", zap.String("kind", string(e.Kind)), zap.Any("detail", e.Detail), zap.Error(err))
			return true
		}
		if !throttle.Sleep(ctx, assignmentsRetryDelay) {
			return false
		}
	}
}

// newest returns the Raft index and term of the last record of a guest, or of any guest if guest is "". It returns
// zeros if none is readable.
func (r *Assignments) newest(ctx context.Context, history *audit.History, guest string) (index, term uint64) {
	for e, err := range history.Events(ctx, audit.Query{Filter: audit.Filter{Guest: guest, Kinds: []audit.Kind{audit.Assignment}}, Newest: 1}) {
		if n, is := e.Detail["index"].(float64); is && e.Detail["cluster"] == r.cluster {
			return uint64(n), e.Term
		}
		if err != nil && !errors.As(err, new(*audit.Broken)) {
			break
		}
	}
	return 0, 0
}
