package lincheck

import (
	"context"
	"sort"
	"sync"
	"time"
)

// Recorder collects the operations of several clients on one monotonic clock.
type Recorder struct {
	start time.Time

	mu         sync.Mutex
	operations []Operation           // in order of completion
	latestCall map[int]time.Duration // of each client's answered requests
	waiters    []waiter
}

type waiter struct {
	call    time.Duration
	clients int
	done    chan struct{}
}

// NewRecorder starts an empty recording.
func NewRecorder() *Recorder {
	return &Recorder{start: time.Now(), latestCall: make(map[int]time.Duration)}
}

// Now returns the time on the recorder's clock.
func (r *Recorder) Now() time.Duration { return time.Since(r.start) }

// At converts a point in time to the recorder's clock.
func (r *Recorder) At(t time.Time) time.Duration { return t.Sub(r.start) }

// Add records a completed operation, with or without a reply.
func (r *Recorder) Add(o Operation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.operations = append(r.operations, o)
	if !o.Known() {
		return
	}
	r.latestCall[o.Client] = max(r.latestCall[o.Client], o.Call)
	rest := r.waiters[:0]
	for _, w := range r.waiters {
		if r.answered(w.call) >= w.clients {
			close(w.done)
		} else {
			rest = append(rest, w)
		}
	}
	r.waiters = rest
}

// answered counts the clients that have a reply to a request sent at call or later. The caller holds mu.
func (r *Recorder) answered(call time.Duration) int {
	n := 0
	for _, c := range r.latestCall {
		if c >= call {
			n++
		}
	}
	return n
}

// AwaitReplies waits until the given number of clients have a reply to a request sent at call or later.
func (r *Recorder) AwaitReplies(ctx context.Context, call time.Duration, clients int) error {
	r.mu.Lock()
	if r.answered(call) >= clients {
		r.mu.Unlock()
		return nil
	}
	w := waiter{call: call, clients: clients, done: make(chan struct{})}
	r.waiters = append(r.waiters, w)
	r.mu.Unlock()
	select {
	case <-w.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Operations returns a copy of the recorded operations, in order of completion.
func (r *Recorder) Operations() []Operation {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]Operation(nil), r.operations...)
}

// Len returns the number of recorded operations.
func (r *Recorder) Len() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.operations)
}

// between returns the operations whose replies arrived in [from, to], sorted by that time. Operations are recorded only
// nearly in order, so it scans back a little past from.
func (r *Recorder) between(from, to time.Duration) []Operation {
	r.mu.Lock()
	defer r.mu.Unlock()
	var found []Operation
	for i := len(r.operations) - 1; i >= 0; i-- {
		o := &r.operations[i]
		if o.Known() && o.Return >= from && o.Return <= to {
			found = append(found, *o)
		}
		// A client may be delayed between its reply and Add, but by far less than a second in any case that matters
		// here.
		if o.Known() && o.Return < from-time.Second {
			break
		}
	}
	sort.Slice(found, func(i, j int) bool { return found[i].Return < found[j].Return })
	return found
}

// Silence is an interval without replies.
type Silence struct{ Begin, End time.Duration }

// Duration returns the length of the interval.
func (s Silence) Duration() time.Duration { return s.End - s.Begin }

// LongestSilence returns the longest interval between from and to in which no client got a reply. The interval ends
// with a reply, or at to. It is zero unless to is after from.
func (r *Recorder) LongestSilence(from, to time.Duration) Silence {
	var longest Silence
	last := from
	consider := func(end time.Duration) {
		if end-last > longest.Duration() {
			longest = Silence{Begin: last, End: end}
		}
		last = end
	}
	for _, o := range r.between(from, to) {
		consider(o.Return)
	}
	if to > last {
		consider(to)
	}
	return longest
}

// SlowestRequest returns the longest latency of the answered requests that were in flight at some time in [from, to].
func (r *Recorder) SlowestRequest(from, to time.Duration) (longest time.Duration) {
	for _, o := range r.between(from, Never) {
		if o.Call <= to {
			longest = max(longest, o.Return-o.Call)
		}
	}
	return longest
}

// LongestWait returns the duration of LongestGap.
func (r *Recorder) LongestWait(from, to time.Duration) time.Duration {
	return r.LongestGap(from, to).Duration()
}

// LongestGap returns the longest interval between two replies on one connection that ends in [from, to]: the gap that a
// client saw. It includes the client's think time, so it never understates.
func (r *Recorder) LongestGap(from, to time.Duration) Silence {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := make(map[int]time.Duration)
	var longest Silence
	for i := range r.operations {
		o := &r.operations[i]
		if !o.Known() {
			continue
		}
		before, ok := last[o.Client]
		if ok && o.Return >= from && o.Return <= to && o.Return-before > longest.Duration() {
			longest = Silence{Begin: before, End: o.Return}
		}
		last[o.Client] = o.Return
	}
	return longest
}
