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
	// A host that has failed a guest is not tried for it for shunFirst, and after each further failure for four times as long, up to shunMost.
	shunFirst = 30 * time.Second
	shunMost  = time.Hour
	// calmMost is how long nothing must have stirred before the hosts are evened out, unless the patience is shorter.
	calmMost = time.Minute
)

// memory is what this member has seen while it led. Another leader begins without it, and waits the longer for that.
type memory struct {
	mu       sync.Mutex
	shunned  map[[2]string]shun // by guest and host
	replaces []string

	// The loop alone has these.
	guests  map[string]seen
	stirred time.Time
}

type shun struct {
	long  time.Duration
	until time.Time
}

// seen is a guest as it has been since some time.
type seen struct {
	term   raftstate.Term
	mode   raftstate.Mode
	hosts  string
	since  time.Time
	coming string // where this member has sent its replica
}

// shun keeps a host from a guest for a while.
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

// told is what the others need of it for their forecasts; nil: nothing.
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

// Told is what this member tells the others about placement; nil: nothing.
func (s *Placer) Told() *hostinfo.Placing { return s.memory.told(time.Now()) }

// replacing has this member tell that it replaces a host, until done is called.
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

// follow notes what has changed, and completes the pool of a picture with it. A guest rests for as long as a host is waited for: so what an operator
// or a fault has just done is not undone at once.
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
			if !slices.Contains(a.Spec.Hosts, is.coming) { // the move was given up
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

// sent notes where a guest's replica is on its way to; "": nowhere.
func (m *memory) sent(guest, to string) {
	g := m.guests[guest]
	g.coming = to
	m.guests[guest] = g
}
