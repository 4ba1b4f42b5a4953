// Package collector fills a timeseries.Store with what this member hears of hosts and of the processes of guests, wherever they are, and keeps it in
// files. So a member has the plots of guests also when their host was lost. What it has missed it asks of others.
package collector

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/metrics/timeseries"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// Call is the question for what another member knows of a guest or a host.
const Call = "series"

const (
	// lookEvery is how often the recorder sees to it that it hears anything, and judges its host. Less than half of what makes a gap.
	lookEvery = 20 * time.Second
	// fillWithin is how long a plot waits for other members.
	fillWithin = 500 * time.Millisecond
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Name string // of this member
	Dir  string // of its files
	Log  *zap.Logger
	// Pace is the least time between two readings of a host. What it says in between is passed over.
	Pace  time.Duration
	Guest func(name string) (raftstate.Assignment, bool)
	// Hear has the hosts say how they are. It is for times in which nobody else asks them.
	Hear func(context.Context)
	// Others are the members that are asked for what this one has missed.
	Others func() []string
	Ask    func(ctx context.Context, member, what string, in, out any) error
}

// Recorder may be used by several goroutines.
type Recorder struct {
	p     Deps
	begun time.Time
	now   func() timeseries.Time
	busy  atomic.Pointer[timeseries.Busy]

	mu    sync.Mutex // no I/O is done under it
	store *timeseries.Store

	counting  sync.Mutex
	takeovers takeovers
}

// New makes an empty Recorder.
func New(p Deps) *Recorder {
	r := &Recorder{p: p, begun: time.Now(), store: timeseries.NewStore()}
	r.now = func() timeseries.Time {
		now := time.Now()
		return timeseries.Time{Wall: float64(now.UnixMilli()) / 1000, Steady: now.Sub(r.begun).Seconds()}
	}
	r.busy.Store(&timeseries.Busy{})
	return r
}

// Take notes what a host has just said. Those who look for a guest's replica come by here, so it waits for nobody who reads a month of figures:
// the next counters make up for these.
func (r *Recorder) Take(host peers.HostInfo) {
	if host.Name == r.p.Name {
		r.counting.Lock()
		r.takeovers.take(host, time.Duration(r.now().Steady*float64(time.Second)))
		r.counting.Unlock()
	}
	if !r.mu.TryLock() {
		return
	}
	defer r.mu.Unlock()
	if now := r.now(); !r.store.Told(host.Name, r.p.Pace.Seconds(), now) {
		r.store.Tell(host.Name, readings(host, r.p.Guest, now.Steady), now)
	}
}

// Run has the recorder hear of hosts while no guest runs, and judges this one, until ctx ends.
func (r *Recorder) Run(ctx context.Context) {
	for throttle.Sleep(ctx, lookEvery) {
		if !r.look() {
			r.p.Hear(ctx)
		}
	}
}

// look judges this host, and says whether it was heard lately.
func (r *Recorder) look() (heard bool) {
	r.busy.Store(new(r.busy.Load().Next(r.Load([]string{r.p.Name}, timeseries.BusySeconds*time.Second))))
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.store.Told(r.p.Name, lookEvery.Seconds()/2, r.now())
}

// Busy says what of this host is nearly all in use.
func (r *Recorder) Busy() (all []alarms.Trouble) {
	b := r.busy.Load()
	if b.CPU != "" {
		all = append(all, alarms.Trouble{Code: alarms.HostBusy, Subject: "use of processors", Text: b.CPU})
	}
	if b.Memory != "" {
		all = append(all, alarms.Trouble{Code: alarms.HostBusy, Subject: "use of memory", Text: b.Memory})
	}
	return all
}

// Load returns the means of some hosts and of the guests on them over the last time; 0: between their last two readings. Guests that were
// deleted are left out.
func (r *Recorder) Load(hosts []string, last time.Duration) timeseries.Load {
	exists := func(g timeseries.Guest) bool {
		a, ok := r.p.Guest(g.Name)
		return ok && guestOf(a) == g
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if last == 0 {
		return r.store.Now(hosts, exists, r.now())
	}
	return r.store.Over(hosts, exists, int64(last/time.Second), r.now())
}

// OfGuest returns what a guest did until now.
func (r *Recorder) OfGuest(ctx context.Context, a raftstate.Assignment, last time.Duration) timeseries.Series {
	return r.series(ctx, timeseries.Question{Guest: guestOf(a)}, last)
}

// OfHost returns what a host did until now.
func (r *Recorder) OfHost(ctx context.Context, host string, last time.Duration) timeseries.Series {
	return r.series(ctx, timeseries.Question{Host: host}, last)
}

func (r *Recorder) series(ctx context.Context, q timeseries.Question, last time.Duration) timeseries.Series {
	q.Seconds, q.Now = int64(last/time.Second), int64(r.now().Wall)
	own := r.answer(q)
	if !own.HasGaps() {
		return own
	}
	ctx, cancel := context.WithTimeout(ctx, fillWithin)
	defer cancel()
	others := r.p.Others()
	theirs := make([]timeseries.Series, len(others))
	var wg sync.WaitGroup
	for i, member := range others {
		wg.Go(func() {
			var s timeseries.Series
			if r.p.Ask(ctx, member, Call, q, &s) == nil { // else it is silent, or of a version that keeps none
				theirs[i] = s
			}
		})
	}
	wg.Wait()
	for _, s := range theirs {
		own.Fill(s)
	}
	return own
}

func (r *Recorder) answer(q timeseries.Question) timeseries.Series {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.store.Series(q)
}

// Answer answers Call.
func (r *Recorder) Answer(_ context.Context, _ pki.Peer, body []byte) (any, error) {
	var q timeseries.Question
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("read the load query: %w", err)
	}
	return r.answer(q), nil
}

// Takeovers are those of guests that have moved to this host since its daemon started.
func (r *Recorder) Takeovers() Takeovers {
	r.counting.Lock()
	defer r.counting.Unlock()
	return r.takeovers.Takeovers
}
