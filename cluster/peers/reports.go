package peers

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/net/pathmtu"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// ResponseTimeout is the usual time limit for a member's report.
const ResponseTimeout = 2 * time.Second

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Name     string // of this member
	Identity *pki.Identity
	Log      *zap.Logger
	Records  *eventqueue.Recorder
	Paths    *pathmtu.Paths
	// Standby is how long a member may be silent before it counts as lost. A voter loses its vote after the same time.
	Standby time.Duration
	// Own returns this member's own report.
	Own func() HostInfo
	// Snapshots returns all snapshots of a guest on this host.
	Snapshots func(guest string) []hostinfo.Snapshot
	// OnReport is called with each new full report, including this member's. It may be nil.
	OnReport func(HostInfo)
}

// Reports fetches and caches the members' reports about themselves, including this member's.
type Reports struct {
	Deps
	client        *Client
	cache         *reportCache
	latest        *latest
	lastPolledAll atomic.Pointer[time.Time] // when all members were last queried
}

// NewReports returns an empty Reports.
func NewReports(c *Client, p Deps) *Reports {
	return &Reports{Deps: p, client: c, cache: newReportCache(), latest: newLatest()}
}

// Of fetches one member's report.
func (r *Reports) Of(ctx context.Context, member string, timeout time.Duration) (HostInfo, error) {
	return r.fetch(ctx, member, Query{}, timeout)
}

// fetch sends a query that is not a long poll, and caches the response.
func (r *Reports) fetch(ctx context.Context, member string, q Query, timeout time.Duration) (HostInfo, error) {
	if member == r.Name {
		return r.Own(), nil
	}
	info, asked, err := r.query(ctx, member, q, timeout)
	if err != nil {
		return HostInfo{}, err
	}
	if info.Part != nil {
		r.cache.storePartial(info, q.Guests, asked)
	} else {
		r.receive(info, asked)
	}
	if info.Wall != 0 {
		trip := time.Since(asked) // by the monotonic clock
		info.ClockOffset = time.Unix(0, info.Wall).Sub(asked.Add(trip / 2).Round(0))
	}
	return info, nil
}

// query sends q to another member, and also returns when it was sent.
func (r *Reports) query(ctx context.Context, member string, q Query, timeout time.Duration) (info HostInfo, asked time.Time, err error) {
	at, err := r.client.address(member)
	if err != nil {
		return info, asked, err
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	asked = time.Now()
	if err = r.client.node.ObserveError(at, r.client.wire.Query(limited, at, Call, q, &info)); err == nil {
		r.learnCopy(info.Certificate)
		return info, asked, nil
	}
	if errors.Is(err, context.DeadlineExceeded) {
		r.Paths.Silent(rpc.Split(at))
	}
	// A member that queries regularly relies on its own observations.
	if !errors.Is(err, context.Canceled) && asked.Sub(r.cache.recordFailure(member, asked)) > r.Standby/2 && q.Wait == 0 {
		r.fetchRelayed(ctx, member)
	}
	return HostInfo{}, asked, err
}

func (r *Reports) receive(info HostInfo, asked time.Time) {
	r.cache.store(info, asked)
	if r.OnReport != nil {
		r.OnReport(info)
	}
}

// All fetches the reports of all members. Those that don't respond are omitted.
func (r *Reports) All(ctx context.Context, timeout time.Duration) map[string]HostInfo {
	return r.askAll(ctx, Query{}, timeout)
}

func (r *Reports) askAll(ctx context.Context, q Query, timeout time.Duration) map[string]HostInfo {
	defer r.lastPolledAll.Store(new(time.Now()))
	return r.each(ctx, r.members(), func(string) Query { return q }, timeout)
}

// About is like All, for what the members know about one guest.
func (r *Reports) About(ctx context.Context, guest string, timeout time.Duration) map[string]HostInfo {
	return r.each(ctx, r.members(), func(string) Query { return Query{Part: true, Guests: []string{guest}} }, timeout)
}

// Around is like About, for the members that determine the guest's health: its hosts and the voters. Others may still
// have old copies and snapshots of it.
func (r *Reports) Around(ctx context.Context, a raftstate.Assignment, timeout time.Duration) map[string]HostInfo {
	members := slices.Concat(involvedHosts(&a), r.client.node.VoterNames())
	slices.Sort(members)
	return r.each(ctx, slices.Compact(members), func(string) Query { return Query{Part: true, Guests: []string{a.Guest}} }, timeout)
}

// Poll is like About, for some members and a caller in a hurry. A member that misses the timeout is omitted, but is not
// recorded as silent.
func (r *Reports) Poll(ctx context.Context, members []string, guest string, timeout time.Duration) map[string]HostInfo {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(timeout, cancel).Stop()
	return r.each(ctx, members, func(string) Query { return Query{Part: true, Guests: []string{guest}} }, ResponseTimeout)
}

func (r *Reports) members() (names []string) {
	for _, m := range r.client.node.Members() {
		names = append(names, m.Name)
	}
	return names
}

// each queries members concurrently. The result always includes this member.
func (r *Reports) each(ctx context.Context, members []string, queryFor func(member string) Query, timeout time.Duration) map[string]HostInfo {
	var mu sync.Mutex
	var wg sync.WaitGroup
	asked := time.Now()
	all := map[string]HostInfo{r.Name: r.Own()}
	r.receive(all[r.Name], asked)
	for _, name := range members {
		if name == r.Name {
			continue
		}
		wg.Go(func() {
			info, err := r.fetch(ctx, name, queryFor(name), timeout)
			if err != nil {
				return
			}
			mu.Lock()
			all[name] = info
			mu.Unlock()
		})
	}
	wg.Wait()
	return all
}

// Refresh fetches reports on the guests that this member follows, unless all members were queried recently.
func (r *Reports) Refresh(ctx context.Context) {
	if at := r.lastPolledAll.Load(); at == nil || time.Since(*at) > r.Standby/2 {
		r.round(ctx)
	}
}

// round makes an overseer query all members. Any other member queries only those from which it lacks a recent report of
// interest, and that are not already failing.
func (r *Reports) round(ctx context.Context) {
	timeout := min(r.Standby/4, ResponseTimeout)
	if r.Oversees() {
		r.askAll(ctx, Query{Untimed: true}, timeout)
		return
	}
	var stale []string
	wanted, cutoff := r.interests(), time.Now().Add(-r.Standby*3/4)
	for name, i := range wanted {
		if !r.cache.respondedSince(name, cutoff, i.guests...) && !r.cache.failing(name, cutoff) {
			stale = append(stale, name)
		}
	}
	r.each(ctx, stale, func(member string) Query { return Query{Part: true, Guests: wanted[member].guests} }, timeout)
}

// Changed records an assignment that Raft has applied. Earlier reports count as stale for that guest from then on.
func (r *Reports) Changed(a raftstate.Assignment, exists bool) {
	r.cache.changed(a, exists, time.Now())
	r.latest.mu.Lock()
	defer r.latest.mu.Unlock()
	r.latest.wake()
}

// learnCopy records another member's proof that a backup of the CA's key exists.
func (r *Reports) learnCopy(c *Certificate) {
	if c == nil || c.Copy == nil {
		return
	}
	if err := r.Identity.LearnCopy(*c.Copy); err != nil {
		r.Log.Warn("record that the CA's key has a backup", zap.Error(err))
	}
}
