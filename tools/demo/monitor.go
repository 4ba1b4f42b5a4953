package demo

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

const monitorInterval = 100 * time.Millisecond

// monitor polls the daemons for the guest's status and keeps the results.
type monitor struct {
	cluster *cluster

	mu          sync.Mutex
	guest       *console.Guest         // the latest status
	requestedAt time.Time              // when that status was requested
	changed     chan struct{}          // closed and replaced on every new status
	seen        map[string]*ipc.Status // the last status of each primary, by incarnation
	down        map[string]bool        // machines that cannot answer, and are not polled
}

func newMonitor(c *cluster) *monitor {
	return &monitor{cluster: c, changed: make(chan struct{}), seen: make(map[string]*ipc.Status), down: make(map[string]bool)}
}

// run polls until ctx is done.
func (m *monitor) run(ctx context.Context) {
	for ctx.Err() == nil {
		asked := time.Now()
		if g := m.poll(ctx); g != nil {
			m.record(g, asked)
		}
		select {
		case <-time.After(m.cluster.pollPause(monitorInterval, time.Since(asked))):
		case <-ctx.Done():
		}
	}
}

// poll queries both hosts concurrently, or the witness if neither answers, and returns the most up-to-date status.
func (m *monitor) poll(ctx context.Context) *console.Guest {
	ctx, cancel := context.WithTimeout(ctx, m.cluster.requestTimeout())
	defer cancel()
	answers := make(chan *console.Guest)
	asked := 0
	for _, n := range m.cluster.hosts {
		if m.isDown(n.Name) {
			continue
		}
		asked++
		go func() {
			g, _ := n.client().Guest(ctx, guestName)
			answers <- g
		}()
	}
	var best *console.Guest
	for range asked {
		// A host that has just come back may be behind.
		if g := <-answers; g != nil && (best == nil || g.Term > best.Term || g.Term == best.Term && len(g.Processes) > len(best.Processes)) {
			best = g
		}
	}
	if best == nil && !m.isDown(m.cluster.witness.Name) {
		best, _ = m.cluster.witness.client().Guest(ctx, guestName)
	}
	return best
}

func (m *monitor) record(g *console.Guest, asked time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.guest != nil && g.Term < m.guest.Term {
		return // from a host that is behind
	}
	m.guest, m.requestedAt = g, asked
	for _, p := range g.Processes {
		if p.Status != nil && p.Status.Role == ipc.RolePrimary {
			m.seen[p.Incarnation] = p.Status
		}
	}
	close(m.changed)
	m.changed = make(chan struct{})
}

// setDown stops or resumes polling a machine.
func (m *monitor) setDown(name string, down bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.down[name] = down
}

func (m *monitor) isDown(name string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.down[name]
}

// assume overrides the state in the latest status, for an operation that no daemon has reported yet.
func (m *monitor) assume(state string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.guest != nil {
		g := *m.guest
		g.State = state
		m.guest = &g
	}
}

// latest returns the latest status, or nil if there is none yet.
func (m *monitor) latest() *console.Guest {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.guest
}

// await waits until wanted accepts a status that was requested after this call.
func (m *monitor) await(ctx context.Context, what string, wanted func(*console.Guest) bool) (*console.Guest, error) {
	ctx, cancel := m.cluster.bounded(ctx)
	defer cancel()
	begin := time.Now()
	defer logWhileWaiting(m.cluster.logf, func() string { return "until " + what + "; the guest is: " + m.state() })()
	for {
		m.mu.Lock()
		g, asked, changed := m.guest, m.requestedAt, m.changed
		m.mu.Unlock()
		if g != nil && asked.After(begin) && wanted(g) {
			return g, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return g, fmt.Errorf("gave up waiting until %s (%w); the guest is: %s", what, context.Cause(ctx), m.state())
		}
	}
}

// protected reports whether the guest is replicated between two different hosts, in its configured mode.
func protected(g *console.Guest) bool {
	want := "protected"
	if g.Spec.Mode == raftstate.Mirror {
		want = ipc.ModeMirrored
	}
	return g.State == want && g.Replica != "" && g.Replica != g.Primary
}

// primary returns the last status of the primary's process, or nil if there is none.
func primary(g *console.Guest) *ipc.Status {
	for _, p := range g.Processes {
		if p.Status != nil && p.Status.Role == ipc.RolePrimary && p.Host == g.Primary {
			return p.Status
		}
	}
	return nil
}

// totals sums the counters of all primaries seen. It misses what a process did between its last status and its death.
func (m *monitor) totals() (epochs, wireBytes, dirtyBytes uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.seen {
		epochs += s.Epochs
		wireBytes += s.WireBytes
		dirtyBytes += s.DirtyBytes
	}
	return
}
