package peers

import (
	"context"
	"sync"
	"time"
)

const (
	// glance is how long Soon waits for a member.
	glance = 200 * time.Millisecond
	// soonTime is how long a member may take to answer until Soon leaves it out.
	soonTime = 700 * time.Millisecond
	// recent is how old an answer may be that stands for one that is late. Whoever has not been asked for so long is waited for.
	recent = 5 * time.Second
)

// latest is what members have answered to Soon, and who waits for something to happen.
type latest struct {
	mu      sync.Mutex
	of      map[string]*lately
	changed chan struct{} // closed by the next change
}

// recent is what one member has answered.
type lately struct {
	info    HostInfo
	answers bool          // to the last question that is settled
	settled time.Time     // when that was
	asking  chan struct{} // closed when the answer is there, or does not come; nil: it is not asked now
	asked   time.Time     // when that began
}

func newLatest() *latest {
	return &latest{of: map[string]*lately{}, changed: make(chan struct{})}
}

// Changes is closed as soon as a guest's assignment changes, or a member falls silent or answers again. The next change closes another one.
func (r *Reports) Changes() <-chan struct{} {
	r.latest.mu.Lock()
	defer r.latest.mu.Unlock()
	return r.latest.changed
}

// wake tells whoever waits for a change. The lock is held.
func (l *latest) wake() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// Soon is All for those who look again and again, and who must not wait for a member that is silent: exactly then they want to see what happens.
// A member that takes longer than a moment is there with what it said last, until it has been silent for soonTime. Then it is missing.
func (r *Reports) Soon(ctx context.Context) map[string]HostInfo {
	own := r.Own()
	r.hear(own, time.Now())
	all := map[string]HostInfo{r.Name: own}
	var others []string
	var wg sync.WaitGroup
	for _, m := range r.client.node.Members() {
		if m.Name == r.Name {
			continue
		}
		others = append(others, m.Name)
		there, patience := r.ask(m.Name)
		wg.Go(func() {
			late := time.NewTimer(patience)
			defer late.Stop()
			select {
			case <-there:
			case <-late.C:
			case <-ctx.Done():
			}
		})
	}
	wg.Wait()
	r.latest.mu.Lock()
	defer r.latest.mu.Unlock()
	for _, name := range others {
		if o := r.latest.of[name]; o != nil && o.answers {
			all[name] = o.info
		}
	}
	return all
}

// ask asks a member unless that is under way, and says how long to wait for it. The question outlives whoever has put it: others wait for the
// answer, too.
func (r *Reports) ask(member string) (answer <-chan struct{}, patience time.Duration) {
	l := r.latest
	l.mu.Lock()
	defer l.mu.Unlock()
	o := l.of[member]
	if o == nil {
		o = &lately{}
		l.of[member] = o
	}
	if patience = glance; time.Since(o.settled) > recent {
		patience = soonTime
	}
	if o.asking != nil {
		return o.asking, patience - time.Since(o.asked)
	}
	there := make(chan struct{})
	o.asking, o.asked = there, time.Now()
	go func() {
		info, err := r.Of(context.Background(), member, soonTime)
		l.mu.Lock()
		defer l.mu.Unlock()
		if o.answers != (err == nil) {
			l.wake()
		}
		if o.answers = err == nil; o.answers {
			o.info = info
		}
		o.asking, o.settled = nil, time.Now()
		close(there)
	}()
	return there, patience
}

// falls waits until a member is known to be silent, by those who look at the cluster just now, or until ctx ends.
func (r *Reports) falls(ctx context.Context, member string) {
	for {
		r.latest.mu.Lock()
		o, next := r.latest.of[member], r.latest.changed
		silent := o != nil && !o.answers && !o.settled.IsZero() && time.Since(o.settled) < recent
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

// Ask puts a question to a member, and gives up as soon as it is known to be silent.
func (r *Reports) Ask(ctx context.Context, member, what string, in, out any) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		r.falls(ctx, member)
	}()
	return r.client.Ask(ctx, member, what, in, out)
}
