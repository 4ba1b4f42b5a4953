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
	shunFirst = 30 * time.Second
	shunMost  = time.Hour
	// maxQuietPeriod is how long nothing must have changed before the hosts are balanced, unless the host timeout is
	// shorter.
	calmMost = time.Minute
)

// history is what this member has observed as the leader. A new leader starts without it, and therefore waits longer.
type memory struct {
	mu       sync.Mutex
	shunned  map[[2]string]shun // by guest and host
	replaces []string

	// Only the leader's loop uses these.
	guests  map[string]seen
	stirred time.Time
}

type shun struct {
	long  time.Duration
	until time.Time
}

// observation is the state that a guest has had since some time.
type seen struct {
	term   raftstate.Term
	mode   raftstate.Mode
	hosts  string
	since  time.Time
	coming string // the host to which this member is moving its replica
}

// backOff excludes a host for a guest for a while.
func (m *memory) shun(guest, host string, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.shunned == nil {
		m.shunned = map[[2]string]shun{}
	}
	key := [2]string{guest, host}
	long := min(max(4*m.shunned[key].long, shunFirst), shunMost)
	m.shunned[key] = shun{long, now.Add(long)}
}

// report returns what other members need for their forecasts, or nil if there is nothing.
func (m *memory) told(now time.Time) *hostinfo.Placing {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.shunned, func(_ [2]string, s shun) bool { return now.Sub(s.until) > shunMost })
	p := &hostinfo.Placing{Refused: map[string][]string{}, Replaces: slices.Clone(m.replaces)}
	for key, s := range m.shunned {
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
func (s *Placer) Told() *hostinfo.Placing { return s.memory.told(time.Now()) }

// replacing makes this member report that it is replacing a host, until done is called.
func (m *memory) replacing(host string) (done func()) {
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
func (m *memory) follow(view *clusterview.ClusterView, pool *placement.Pool, patience time.Duration) {
	next := make(map[string]seen, len(view.Guests))
	for i := range view.Guests {
		a, g := &view.Guests[i].Assignment, &pool.Guests[i]
		was := m.guests[a.Guest]
		is := seen{a.Term, a.Mode, strings.Join(a.Spec.Hosts, " "), was.since, was.coming}
		if is != was {
			is.since = view.Now
		}
		if is.mode != was.mode || is.hosts != was.hosts || view.Guests[i].Health.PreparesSwitchover() || a.AwaitsMemory() {
			m.stirred = view.Now
		}
		if is.coming != "" && g.Coming == placement.None {
			if !slices.Contains(a.Spec.Hosts, is.coming) { // the move was abandoned
				m.shun(a.Guest, is.coming, view.Now)
				g.Barred = g.Barred.With(pool.Host(is.coming))
			}
			is.coming = ""
		}
		g.Rests = g.Rests || view.Now.Sub(is.since) < patience
		next[a.Guest] = is
	}
	m.guests = next
	pool.Stirred = pool.Stirred || view.Now.Sub(m.stirred) < min(patience, calmMost)
}

// noteMove records the host to which a guest's replica is moving, or "" for none.
func (m *memory) sent(guest, to string) {
	g := m.guests[guest]
	g.coming = to
	m.guests[guest] = g
}
