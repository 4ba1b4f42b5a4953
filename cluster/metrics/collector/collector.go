// Package collector fills a timeseries.Store from the status reports of hosts and guest processes across the cluster,
// and saves it to files. So a member can plot a guest even after its host was lost. Gaps are filled from other members.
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

// Call is the RPC that returns another member's series of a guest or host.
const Call = "series"

const (
	// checkInterval is how often the recorder checks its host's load, and that reports still arrive. It is less than
	// half the silence that causes a gap.
	checkInterval = 20 * time.Second
	// fillTimeout is how long a plot waits for other members.
	fillTimeout = 500 * time.Millisecond
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Name string // of this member
	Dir  string // of its files
	Log  *zap.Logger
	// MinInterval is the shortest time between two readings of a host. Reports in between are ignored.
	MinInterval time.Duration
	Guest       func(name string) (raftstate.Assignment, bool)
	// Poll requests reports from the hosts. It is called only if nothing else does.
	Poll func(context.Context)
	// Others returns the members that are asked to fill gaps.
	Others func() []string
	Ask    func(ctx context.Context, member, what string, in, out any) error
}

// Recorder collects metrics. It is safe for concurrent use.
type Recorder struct {
	p     Deps
	begun time.Time
	now   func() timeseries.Time
	busy  atomic.Pointer[timeseries.Busy]

	mu    sync.Mutex // no I/O is done under it
	store *timeseries.Store

	failoverMu sync.Mutex
	failovers  failoverCounter
}

// New returns an empty Recorder.
func New(p Deps) *Recorder {
	r := &Recorder{p: p, begun: time.Now(), store: timeseries.NewStore()}
	r.now = func() timeseries.Time {
		now := time.Now()
		return timeseries.Time{Wall: float64(now.UnixMilli()) / 1000, Steady: now.Sub(r.begun).Seconds()}
	}
	r.busy.Store(&timeseries.Busy{})
	return r
}

// Record adds a host's status report. It is on the path that finds a guest's replica, so it drops the reading rather
// than wait for a long query. The next counters make up for it.
func (r *Recorder) Record(host peers.HostInfo) {
	if host.Name == r.p.Name {
		r.failoverMu.Lock()
		r.failovers.update(host, time.Duration(r.now().Steady*float64(time.Second)))
		r.failoverMu.Unlock()
	}
	if !r.mu.TryLock() {
		return
	}
	defer r.mu.Unlock()
	if now := r.now(); !r.store.HasRecent(host.Name, r.p.MinInterval.Seconds(), now) {
		r.store.Add(host.Name, readings(host, r.p.Guest, now.Steady), now)
	}
}

// Run checks this host's load, and polls for reports while no guest runs, until ctx ends.
func (r *Recorder) Run(ctx context.Context) {
	for throttle.Sleep(ctx, checkInterval) {
		if !r.checkHost() {
			r.p.Poll(ctx)
		}
	}
}

// checkHost updates this host's busy state, and reports whether it has a recent reading.
func (r *Recorder) checkHost() (recent bool) {
	r.busy.Store(new(r.busy.Load().Next(r.Load([]string{r.p.Name}, timeseries.BusySeconds*time.Second))))
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.store.HasRecent(r.p.Name, checkInterval.Seconds()/2, r.now())
}

// Busy returns a fault for each resource of this host that is nearly exhausted.
func (r *Recorder) Busy() (all []alarms.Fault) {
	b := r.busy.Load()
	if b.CPU != "" {
		all = append(all, alarms.Fault{Code: alarms.HostBusy, Subject: "use of processors", Text: b.CPU})
	}
	if b.Memory != "" {
		all = append(all, alarms.Fault{Code: alarms.HostBusy, Subject: "use of memory", Text: b.Memory})
	}
	return all
}

// Load returns the mean load of some hosts and their guests over the last period, or between their last two readings if
// last is 0. Deleted guests are omitted.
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

// OfGuest returns a guest's series over the last period.
func (r *Recorder) OfGuest(ctx context.Context, a raftstate.Assignment, last time.Duration) timeseries.Series {
	return r.series(ctx, timeseries.Query{Guest: guestOf(a)}, last)
}

// OfHost returns a host's series over the last period.
func (r *Recorder) OfHost(ctx context.Context, host string, last time.Duration) timeseries.Series {
	return r.series(ctx, timeseries.Query{Host: host}, last)
}

func (r *Recorder) series(ctx context.Context, q timeseries.Query, last time.Duration) timeseries.Series {
	q.Seconds, q.Now = int64(last/time.Second), int64(r.now().Wall)
	own := r.answer(q)
	if !own.HasGaps() {
		return own
	}
	ctx, cancel := context.WithTimeout(ctx, fillTimeout)
	defer cancel()
	others := r.p.Others()
	theirs := make([]timeseries.Series, len(others))
	var wg sync.WaitGroup
	for i, member := range others {
		wg.Go(func() {
			var s timeseries.Series
			if r.p.Ask(ctx, member, Call, q, &s) == nil { // otherwise it is unresponsive, or its version keeps no series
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

func (r *Recorder) answer(q timeseries.Query) timeseries.Series {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.store.Series(q)
}

// Answer handles Call.
func (r *Recorder) Answer(_ context.Context, _ pki.Peer, body []byte) (any, error) {
	var q timeseries.Query
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("read the load query: %w", err)
	}
	return r.answer(q), nil
}

// Failovers returns the failover and switchover times of guests that have moved to this host since its daemon started.
func (r *Recorder) Failovers() Failovers {
	r.failoverMu.Lock()
	defer r.failoverMu.Unlock()
	return r.failovers.Failovers
}
