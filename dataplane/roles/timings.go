package roles

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// takeover records when each phase of the last failover began, on Config.Clock.
type takeover struct {
	ask                      raftstate.Command
	heard, asked, given, ran time.Duration
}

// proposed records that this process requests promotion. lastReceived is the time of its primary's last message.
func (t *takeover) question(c raftstate.Command, heard, now time.Duration) {
	if t.ask.ID != c.ID {
		*t = takeover{ask: c, heard: heard, asked: now}
	}
}

// decided records that this process is the primary as of term, possibly without having requested it.
func (t *takeover) decided(term raftstate.Term, now time.Duration) {
	if t.ask.Term+1 != term {
		*t = takeover{}
	}
	t.given = now
}

func (t *takeover) activated(now time.Duration) { t.ran = now }

// Timings adds the phase durations of this process's last failover, if any.
func (r *Roles) Timings(into map[string]ipc.Summary) {
	r.mu.Lock()
	e, took := r.engine, r.takeover
	r.mu.Unlock()
	if e != nil {
		took.timings(into, e.FirstFrame())
	}
}

// timings adds the phases with a non-zero duration.
func (t *takeover) timings(into map[string]ipc.Summary, first time.Duration) {
	for name, d := range t.phases(first) {
		if us := float64(d) / float64(time.Microsecond); us > 0 {
			into[name] = ipc.Summary{P50: us, P90: us, P99: us, Max: us, Samples: 1}
		}
	}
}

// phases returns the durations of the completed phases. first is when the guest's first frame left this host, or 0 if
// none has. A resent frame may leave before the guest runs.
func (t *takeover) phases(first time.Duration) map[string]time.Duration {
	all := map[string]time.Duration{}
	for _, phase := range []struct {
		name     string
		from, to time.Duration
	}{{"detect", t.heard, t.asked}, {"decide", t.asked, t.given}, {"activate", t.given, t.ran}, {"announce", t.ran, first}} {
		if phase.from != 0 && phase.to != 0 {
			all[phase.name] = max(0, phase.to-phase.from)
		}
	}
	return all
}
