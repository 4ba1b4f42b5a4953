package peers

import (
	"context"
	"sync"
	"time"
)

const (
	// quickWait is how long AllQuick waits for a member.
	quickWait = 200 * time.Millisecond
	// quickTimeout is how long a member may take to respond before AllQuick omits it.
	quickTimeout = 700 * time.Millisecond
	// maxQuickAge is how old a response may be to stand in for a late one. A member that has not been queried for that
	// long is waited for.
	maxQuickAge = 5 * time.Second
)

// latest holds the members' responses to AllQuick, and signals changes.
type latest struct {
	mu      sync.Mutex
	members map[string]*memberState
	changed chan struct{} // closed by the next change
}

// memberState is one member's latest response.
type memberState struct {
	info       HostInfo
	responding bool          // to the last completed request
	settled    time.Time     // when that completed
	inFlight   chan struct{} // closed when the request in flight completes; nil if there is none
	asked      time.Time     // when that request was sent
}

func newLatest() *latest {
	return &latest{members: map[string]*memberState{}, changed: make(chan struct{})}
}

// Changes returns a channel that is closed as soon as a guest's assignment changes, or a member falls silent or
// responds again. Call it again for the next change.
func (r *Reports) Changes() <-chan struct{} {
	r.latest.mu.Lock()
	defer r.latest.mu.Unlock()
	return r.latest.changed
}

// wake signals a change. The caller holds mu.
func (l *latest) wake() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// AllQuick is like All, for callers that poll and must not wait for a silent member, since that is just when they want
// to see what happens. A member that takes longer than quickWait appears with its last report, until it has been silent
// for quickTimeout. Then it is omitted.
func (r *Reports) AllQuick(ctx context.Context) map[string]HostInfo {
	own := r.Own()
	r.receive(own, time.Now())
	all := map[string]HostInfo{r.Name: own}
	var others []string
	var wg sync.WaitGroup
	for _, m := range r.client.node.Members() {
		if m.Name == r.Name {
			continue
		}
		others = append(others, m.Name)
		done, wait := r.startQuery(m.Name)
		wg.Go(func() {
			late := time.NewTimer(wait)
			defer late.Stop()
			select {
			case <-done:
			case <-late.C:
			case <-ctx.Done():
			}
		})
	}
	wg.Wait()
	r.latest.mu.Lock()
	defer r.latest.mu.Unlock()
	for _, name := range others {
		if o := r.latest.members[name]; o != nil && o.responding {
			all[name] = o.info
		}
	}
	return all
}

// startQuery queries a member unless a request is in flight, and returns how long to wait for it. The request outlives
// its caller, because others wait for the response too.
func (r *Reports) startQuery(member string) (answer <-chan struct{}, wait time.Duration) {
	l := r.latest
	l.mu.Lock()
	defer l.mu.Unlock()
	o := l.members[member]
	if o == nil {
		o = &memberState{}
		l.members[member] = o
	}
	if wait = quickWait; time.Since(o.settled) > maxQuickAge {
		wait = quickTimeout
	}
	if o.inFlight != nil {
		return o.inFlight, wait - time.Since(o.asked)
	}
	done := make(chan struct{})
	o.inFlight, o.asked = done, time.Now()
	go func() {
		info, err := r.Of(context.Background(), member, quickTimeout)
		l.mu.Lock()
		defer l.mu.Unlock()
		if o.responding != (err == nil) {
			l.wake()
		}
		if o.responding = err == nil; o.responding {
			o.info = info
		}
		o.inFlight, o.settled = nil, time.Now()
		close(done)
	}()
	return done, wait
}

// awaitSilent waits until a recent AllQuick has found a member silent, or until ctx ends.
func (r *Reports) awaitSilent(ctx context.Context, member string) {
	for {
		r.latest.mu.Lock()
		o, next := r.latest.members[member], r.latest.changed
		silent := o != nil && !o.responding && !o.settled.IsZero() && time.Since(o.settled) < maxQuickAge
		r.latest.mu.Unlock()
		if silent {
			return
		}
		select {
		case <-next:
		case <-ctx.Done():
			return
		}
	}
}

// Ask sends a query to a member, and gives up as soon as the member is known to be silent.
func (r *Reports) Ask(ctx context.Context, member, what string, in, out any) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		r.awaitSilent(ctx, member)
	}()
	return r.client.Ask(ctx, member, what, in, out)
}
