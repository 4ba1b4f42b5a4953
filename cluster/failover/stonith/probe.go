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
	probeEvery = 5 * time.Minute
	// probeRetryDelay precedes a second attempt, after which a device counts as unresponsive. Controllers miss a
	// request now and then.
	probeAgain   = 20 * time.Second
	probeTimeout = time.Minute
	probeFirst   = time.Minute // after the daemon's start
)

// probes tracks the devices that failed their last probe.
type probes struct {
	mu     sync.Mutex
	silent map[string]silence // by host
}

type silence struct {
	since time.Time
	why   string // the agent's error message
}

// Probe queries the fence devices periodically until ctx ends, so that an unreachable one is found before it is needed.
func (f *Fencer) Probe(ctx context.Context) {
	for ok := throttle.Sleep(ctx, probeFirst); ok; ok = throttle.Sleep(ctx, probeEvery) {
		for host, c := range f.p.Config.Hosts {
			why := f.probe(ctx, c)
			if why != "" && throttle.Sleep(ctx, probeAgain) {
				why = f.probe(ctx, c)
			}
			if ctx.Err() != nil {
				return
			}
			f.probes.note(host, why, time.Now())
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

func (p *probes) note(host, why string, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s, known := p.silent[host]
	switch {
	case why == "":
		delete(p.silent, host)
		return
	case !known:
		s.since = now
	}
	if p.silent == nil {
		p.silent = map[string]silence{}
	}
	s.why = why
	p.silent[host] = s
}

// failure returns since when and why a host's device has not responded, or the zero value if it has.
func (p *probes) of(host string) silence {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.silent[host]
}
