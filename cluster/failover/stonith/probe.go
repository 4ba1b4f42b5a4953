package stonith

import (
	"context"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// probeInterval is how often fence devices are probed. Many management controllers allow only a few sessions.
	probeInterval = 5 * time.Minute
	// probeRetryDelay precedes a second attempt, after which a device counts as unresponsive. Controllers miss a
	// request now and then.
	probeRetryDelay = 20 * time.Second
	probeTimeout    = time.Minute
	firstProbeDelay = time.Minute // after the daemon's start
)

// probes tracks the devices that failed their last probe.
type probes struct {
	mu       sync.Mutex
	failures map[string]probeFailure // by host
}

type probeFailure struct {
	since time.Time
	why   string // the agent's error message
}

// Probe queries the fence devices periodically until ctx ends, so that an unreachable one is found before it is needed.
func (f *Fencer) Probe(ctx context.Context) {
	for ok := throttle.Sleep(ctx, firstProbeDelay); ok; ok = throttle.Sleep(ctx, probeInterval) {
		for host, c := range f.deps.Config.Hosts {
			why := f.probe(ctx, c)
			if why != "" && throttle.Sleep(ctx, probeRetryDelay) {
				why = f.probe(ctx, c)
			}
			if ctx.Err() != nil {
				return
			}
			f.probes.record(host, why, time.Now())
		}
	}
}

// probe queries a device for its host's power state. It returns the error text, or "" on success.
func (f *Fencer) probe(ctx context.Context, c config.FenceDevice) string {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	device, err := open(c)
	if err == nil {
		_, err = device.Status(ctx)
	}
	if err != nil {
		return err.Error()
	}
	return ""
}

func (p *probes) record(host, why string, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s, known := p.failures[host]
	switch {
	case why == "":
		delete(p.failures, host)
		return
	case !known:
		s.since = now
	}
	if p.failures == nil {
		p.failures = map[string]probeFailure{}
	}
	s.why = why
	p.failures[host] = s
}

// failure returns since when and why a host's device has not responded, or the zero value if it has.
func (p *probes) failure(host string) probeFailure {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.failures[host]
}
