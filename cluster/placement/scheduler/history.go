package scheduler

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/placement"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

const (
	// A host that has failed for a guest is not tried for it for minBackoff, and after each further failure for four
	// times as long, up to maxBackoff.
	minBackoff = 30 * time.Second
	maxBackoff = time.Hour
	// maxQuietPeriod is how long nothing must have changed before the hosts are balanced, unless the host timeout is
	// shorter.
	maxQuietPeriod = time.Minute
)

// history is what this member has observed as the leader. A new leader starts without it, and therefore waits longer.
type history struct {
	mu       sync.Mutex
	backoffs map[[2]string]backoff // by guest and host
	replaces []string

	// Only the leader's loop uses these.
	guests     map[string]observation
	lastChange time.Time
}

type backoff struct {
	delay time.Duration
	until time.Time
}

// observation is the state that a guest has had since some time.
type observation struct {
	term     raftstate.Term
	mode     raftstate.Mode
	hosts    string
	since    time.Time
	movingTo string // the host to which this member is moving its replica
}

// backOff excludes a host for a guest for a while.
func (m *history) backOff(guest, host string, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.backoffs == nil {
		m.backoffs = map[[2]string]backoff{}
	}
	key := [2]string{guest, host}
	delay := min(max(4*m.backoffs[key].delay, minBackoff), maxBackoff)
	m.backoffs[key] = backoff{delay, now.Add(delay)}
}

// report returns what other members need for their forecasts, or nil if there is nothing.
func (m *history) report(now time.Time) *hostinfo.Placing {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.backoffs, func(_ [2]string, s backoff) bool { return now.Sub(s.until) > maxBackoff })
	p := &hostinfo.Placing{Refused: map[string][]string{}, Replaces: slices.Clone(m.replaces)}
	for key, s := range m.backoffs {
		if now.Before(s.until) {
			p.Refused[key[0]] = append(p.Refused[key[0]], key[1])
			slices.Sort(p.Refused[key[0]])
		}
	}
	if len(p.Refused)+len(p.Replaces) == 0 {
		return nil
	}
	return p
}

// Report returns the placement state that this member reports to the others, or nil if there is none.
func (s *Scheduler) Report() *hostinfo.Placing { return s.history.report(time.Now()) }

// replacing makes this member report that it is replacing a host, until done is called.
func (m *history) replacing(host string) (done func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.replaces = append(m.replaces, host)
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		i := slices.Index(m.replaces, host)
		m.replaces = slices.Delete(m.replaces, i, i+1)
	}
}

// observe records what has changed, and adds that to the pool of a cluster view. A changed guest is left alone for
// hostTimeout, so that what an operator or a fault has just done is not undone at once.
func (m *history) observe(view *clusterview.ClusterView, pool *placement.Pool, hostTimeout time.Duration) {
	next := make(map[string]observation, len(view.Guests))
	for i := range view.Guests {
		a, g := &view.Guests[i].Assignment, &pool.Guests[i]
		was := m.guests[a.Guest]
		is := observation{a.Term, a.Mode, strings.Join(a.Spec.Hosts, " "), was.since, was.movingTo}
		if is != was {
			is.since = view.Now
		}
		if is.mode != was.mode || is.hosts != was.hosts || view.Guests[i].Health.PreparesSwitchover() || a.AwaitsMemory() {
			m.lastChange = view.Now
		}
		if is.movingTo != "" && g.MovingTo == placement.None {
			if !slices.Contains(a.Spec.Hosts, is.movingTo) { // the move was abandoned
				m.backOff(a.Guest, is.movingTo, view.Now)
				g.Ineligible = g.Ineligible.With(pool.Host(is.movingTo))
			}
			is.movingTo = ""
		}
		g.Cooldown = g.Cooldown || view.Now.Sub(is.since) < hostTimeout
		next[a.Guest] = is
	}
	m.guests = next
	pool.Unsettled = pool.Unsettled || view.Now.Sub(m.lastChange) < min(hostTimeout, maxQuietPeriod)
}

// noteMove records the host to which a guest's replica is moving, or "" for none.
func (m *history) noteMove(guest, to string) {
	g := m.guests[guest]
	g.movingTo = to
	m.guests[guest] = g
}
