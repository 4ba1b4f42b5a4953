package roles

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// failoverTimes records when each phase of the last failover began, on Config.Clock.
type failoverTimes struct {
	proposal                                         raftstate.Command
	lastReceived, proposedAt, decidedAt, activatedAt time.Duration
}

// proposed records that this process requests promotion. lastReceived is the time of its primary's last message.
func (t *failoverTimes) proposed(c raftstate.Command, lastReceived, now time.Duration) {
	if t.proposal.ID != c.ID {
		*t = failoverTimes{proposal: c, lastReceived: lastReceived, proposedAt: now}
	}
}

// decided records that this process is the primary as of term, possibly without having requested it.
func (t *failoverTimes) decided(term raftstate.Term, now time.Duration) {
	if t.proposal.Term+1 != term {
		*t = failoverTimes{}
	}
	t.decidedAt = now
}

func (t *failoverTimes) activated(now time.Duration) { t.activatedAt = now }

// Timings adds the phase durations of this process's last failover, if any.
func (r *Roles) Timings(into map[string]ipc.Summary) {
	r.mu.Lock()
	e, times := r.engine, r.failover
	r.mu.Unlock()
	if e != nil {
		times.timings(into, e.FirstFrame())
	}
}

// timings adds the phases with a non-zero duration.
func (t *failoverTimes) timings(into map[string]ipc.Summary, first time.Duration) {
	for name, d := range t.phases(first) {
		if us := float64(d) / float64(time.Microsecond); us > 0 {
			into[name] = ipc.Summary{P50: us, P90: us, P99: us, Max: us, Samples: 1}
		}
	}
}

// phases returns the durations of the completed phases. first is when the guest's first frame left this host, or 0 if
// none has. A resent frame may leave before the guest runs.
func (t *failoverTimes) phases(first time.Duration) map[string]time.Duration {
	all := map[string]time.Duration{}
	for _, phase := range []struct {
		name     string
		from, to time.Duration
	}{{"detect", t.lastReceived, t.proposedAt}, {"decide", t.proposedAt, t.decidedAt}, {"activate", t.decidedAt, t.activatedAt}, {"announce", t.activatedAt, first}} {
		if phase.from != 0 && phase.to != 0 {
			all[phase.name] = max(0, phase.to-phase.from)
		}
	}
	return all
}
