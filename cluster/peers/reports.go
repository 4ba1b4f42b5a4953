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

// AnswerTime is how long a member may usually take to say what runs there.
const AnswerTime = 2 * time.Second

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Name     string // of this member
	Identity *pki.Identity
	Log      *zap.Logger
	Records  *eventqueue.Recorder
	Paths    *pathmtu.Paths
	// Standby is how long a member may be silent before it counts as lost. A voter loses its vote after the same time.
	Standby time.Duration
	// Own is what this member says of itself.
	Own func() HostInfo
	// Snapshots returns all snapshots of a guest on this host.
	Snapshots func(guest string) []hostinfo.Snapshot
	// Told hears of whatever a member, this one included, has just said; nil: nobody does.
	Told func(HostInfo)
}

// Reports are what the members, this one included, have said of themselves.
type Reports struct {
	Deps
	client *Client
	heard  *hearing
	latest *latest
	all    atomic.Pointer[time.Time] // when all members were asked last
}

// NewReports makes Reports in which nobody has said anything yet.
func NewReports(c *Client, p Deps) *Reports {
	return &Reports{Deps: p, client: c, heard: newHearing(), latest: newLatest()}
}

// Of asks one member.
func (r *Reports) Of(ctx context.Context, member string, timeout time.Duration) (HostInfo, error) {
	return r.of(ctx, member, Question{}, timeout)
}

// of puts a question that does not wait, and remembers the answer.
func (r *Reports) of(ctx context.Context, member string, q Question, timeout time.Duration) (HostInfo, error) {
	if member == r.Name {
		return r.Own(), nil
	}
	info, asked, err := r.put(ctx, member, q, timeout)
	if err != nil {
		return HostInfo{}, err
	}
	if info.Part != nil {
		r.heard.heardOf(info, q.Guests, asked)
	} else {
		r.hear(info, asked)
	}
	if info.Wall != 0 {
		trip := time.Since(asked) // by the clock that nobody sets
		info.Ahead = time.Unix(0, info.Wall).Sub(asked.Add(trip / 2).Round(0))
	}
	return info, nil
}

// put puts a question to another member, and says when.
func (r *Reports) put(ctx context.Context, member string, q Question, timeout time.Duration) (info HostInfo, asked time.Time, err error) {
	at, err := r.client.at(member)
	if err != nil {
		return info, asked, err
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	asked = time.Now()
	if err = r.client.node.ObserveError(at, r.client.wire.Ask(limited, at, Call, q, &info)); err == nil {
		r.learnCopy(info.Certificate)
		return info, asked, nil
	}
	if errors.Is(err, context.DeadlineExceeded) {
		r.Paths.Silent(rpc.Split(at))
	}
	// Whoever keeps asking goes by his own ears.
	if !errors.Is(err, context.Canceled) && asked.Sub(r.heard.unheard(member, asked)) > r.Standby/2 && q.Wait == 0 {
		r.borrow(ctx, member)
	}
	return HostInfo{}, asked, err
}

func (r *Reports) hear(info HostInfo, asked time.Time) {
	r.heard.heard(info, asked)
	if r.Told != nil {
		r.Told(info)
	}
}

// All asks all members. Those that did not answer are missing.
func (r *Reports) All(ctx context.Context, timeout time.Duration) map[string]HostInfo {
	return r.askAll(ctx, Question{}, timeout)
}

func (r *Reports) askAll(ctx context.Context, q Question, timeout time.Duration) map[string]HostInfo {
	defer r.all.Store(new(time.Now()))
	return r.each(ctx, r.members(), func(string) Question { return q }, timeout)
}

// About is All for what the members know of one guest.
func (r *Reports) About(ctx context.Context, guest string, timeout time.Duration) map[string]HostInfo {
	return r.each(ctx, r.members(), func(string) Question { return Question{Part: true, Guests: []string{guest}} }, timeout)
}

// Around is About for the members that decide how the guest is: its hosts and the voters. Others may still have old copies and snapshots of it.
func (r *Reports) Around(ctx context.Context, a raftstate.Assignment, timeout time.Duration) map[string]HostInfo {
	members := slices.Concat(concerned(&a), r.client.node.VoterNames())
	slices.Sort(members)
	return r.each(ctx, slices.Compact(members), func(string) Question { return Question{Part: true, Guests: []string{a.Guest}} }, timeout)
}

// Poll is About for some members and a caller in a hurry. A member that misses the timeout is left out, but is not recorded as silent.
func (r *Reports) Poll(ctx context.Context, members []string, guest string, timeout time.Duration) map[string]HostInfo {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(timeout, cancel).Stop()
	return r.each(ctx, members, func(string) Question { return Question{Part: true, Guests: []string{guest}} }, AnswerTime)
}

func (r *Reports) members() (names []string) {
	for _, m := range r.client.node.Members() {
		names = append(names, m.Name)
	}
	return names
}

// each asks members side by side, and this one in any case.
func (r *Reports) each(ctx context.Context, members []string, question func(member string) Question, timeout time.Duration) map[string]HostInfo {
	var mu sync.Mutex
	var wg sync.WaitGroup
	asked := time.Now()
	all := map[string]HostInfo{r.Name: r.Own()}
	r.hear(all[r.Name], asked)
	for _, name := range members {
		if name == r.Name {
			continue
		}
		wg.Go(func() {
			info, err := r.of(ctx, name, question(name), timeout)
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

// Refresh has the members tell of the guests that this one follows, unless they did a moment ago.
func (r *Reports) Refresh(ctx context.Context) {
	if at := r.all.Load(); at == nil || time.Since(*at) > r.Standby/2 {
		r.round(ctx)
	}
}

// round has an overseer ask all members. Another one asks those that have not told it yet what it wants to hear, and that it does not miss already.
func (r *Reports) round(ctx context.Context) {
	timeout := min(r.Standby/4, AnswerTime)
	if r.Oversees() {
		r.askAll(ctx, Question{Untimed: true}, timeout)
		return
	}
	var untold []string
	wanted, lately := r.interests(), time.Now().Add(-r.Standby*3/4)
	for name, i := range wanted {
		if !r.heard.since(name, lately, i.guests...) && !r.heard.fails(name, lately) {
			untold = append(untold, name)
		}
	}
	r.each(ctx, untold, func(member string) Question { return Question{Part: true, Guests: wanted[member].guests} }, timeout)
}

// Changed notes a guest's assignment that Raft has applied. What a member said before counts less from then on.
func (r *Reports) Changed(a raftstate.Assignment, exists bool) {
	r.heard.changed(a, exists, time.Now())
	r.latest.mu.Lock()
	defer r.latest.mu.Unlock()
	r.latest.wake()
}

// learnCopy remembers that somebody has a copy of the CA's key, as another member has shown.
func (r *Reports) learnCopy(c *Certificate) {
	if c == nil || c.Copy == nil {
		return
	}
	if err := r.Identity.LearnCopy(*c.Copy); err != nil {
		r.Log.Warn("record that the CA's key has a backup", zap.Error(err))
	}
}
