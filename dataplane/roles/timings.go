package roles

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// takeover keeps when the phases of the last one began, on Config.Clock.
type takeover struct {
	ask                      raftstate.Command
	heard, asked, given, ran time.Duration
}

// question notes that this process asks for the guest; heard is when its primary last gave a sign of life.
func (t *takeover) question(c raftstate.Command, heard, now time.Duration) {
	if t.ask.ID != c.ID {
		*t = takeover{ask: c, heard: heard, asked: now}
	}
}

// decided notes that the guest is this process's as of a term. It may be a gift that nobody has asked for.
func (t *takeover) decided(term raftstate.Term, now time.Duration) {
	if t.ask.Term+1 != term {
		*t = takeover{}
	}
	t.given = now
}

func (t *takeover) activated(now time.Duration) { t.ran = now }

// Timings adds how long the phases of this process's last takeover took, if it had one.
func (r *Roles) Timings(into map[string]ipc.Summary) {
	r.mu.Lock()
	e, took := r.engine, r.takeover
	r.mu.Unlock()
	if e != nil {
		took.timings(into, e.FirstFrame())
	}
}

// timings adds the phases that took time.
func (t *takeover) timings(into map[string]ipc.Summary, first time.Duration) {
	for name, d := range t.phases(first) {
		if us := float64(d) / float64(time.Microsecond); us > 0 {
			into[name] = ipc.Summary{P50: us, P90: us, P99: us, Max: us, Samples: 1}
		}
	}
}

// phases are those that have begun and ended; first is when a frame of the guest's left this host first, 0: none has. A frame that is sent again
// may leave before the guest runs.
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
