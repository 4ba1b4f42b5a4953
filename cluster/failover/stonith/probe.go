package stonith

import (
	"context"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// probeEvery is how often fence devices are asked whether they answer. Many management controllers take a few sessions only.
	probeEvery = 5 * time.Minute
	// A device that has not answered is asked again soon, and is silent if it does not answer then either: controllers miss a question now and then.
	probeAgain   = 20 * time.Second
	probeTimeout = time.Minute
	probeFirst   = time.Minute // after the daemon's start
)

// probes are the devices that did not answer when they were asked last.
type probes struct {
	mu     sync.Mutex
	silent map[string]silence // by host
}

type silence struct {
	since time.Time
	why   string // in the agent's own words
}

// Probe asks the fence devices from time to time, until ctx ends: a device that nobody can reach is found before it is needed.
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

// probe asks a device for its host's power, and returns why there is no answer.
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

// of returns since when a host's device has not answered, and why; zero: it has.
func (p *probes) of(host string) silence {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.silent[host]
}
