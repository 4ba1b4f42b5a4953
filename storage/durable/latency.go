package durable

import (
	"sync"
	"time"
)

// LatencyMonitor detects slow disk operations, including those still in progress. Its zero value is ready to use.
type LatencyMonitor struct {
	// Hook, if set, runs before each operation and counts as part of it. Tests use it to simulate a hung disk.
	Hook func(file string)

	now func() time.Time // nil for time.Now

	mu       sync.Mutex
	inFlight map[*operation]struct{}
	worst    map[string]time.Duration // by file, of the operations that ended since the last Slow
}

type operation struct {
	file  string
	since time.Time
}

func (p *LatencyMonitor) time() time.Time {
	if p.now != nil {
		return p.now()
	}
	return time.Now()
}

// Do runs an operation on a file.
func (p *LatencyMonitor) Do(file string, fn func() error) error {
	o := &operation{file, p.time()}
	p.mu.Lock()
	if p.inFlight == nil {
		p.inFlight, p.worst = map[*operation]struct{}{}, map[string]time.Duration{}
	}
	p.inFlight[o] = struct{}{}
	p.mu.Unlock()
	defer func() {
		took := p.time().Sub(o.since)
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.inFlight, o)
		p.worst[file] = max(p.worst[file], took)
	}()
	if p.Hook != nil {
		p.Hook(file)
	}
	return fn()
}

// Hangs reports whether an operation on a file has been in progress for at least bound.
func (p *LatencyMonitor) Hangs(file string, bound time.Duration) bool {
	now := p.time()
	p.mu.Lock()
	defer p.mu.Unlock()
	for o := range p.inFlight {
		if o.file == file && now.Sub(o.since) >= bound {
			return true
		}
	}
	return false
}

// Slow returns, by file, the longest operation that took at least bound since the last call.
func (p *LatencyMonitor) Slow(bound time.Duration) map[string]time.Duration {
	now := p.time()
	p.mu.Lock()
	defer p.mu.Unlock()
	slow := map[string]time.Duration{}
	note := func(file string, took time.Duration) {
		if took >= bound {
			slow[file] = max(slow[file], took)
		}
	}
	for file, took := range p.worst {
		note(file, took)
	}
	for o := range p.inFlight {
		note(o.file, now.Sub(o.since))
	}
	clear(p.worst)
	return slow
}
