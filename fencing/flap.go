package fencing

import (
	"slices"
	"time"
)

// Flap counts the faults of hosts, or of their parts, and detects when one fails too often to be trusted. It reads no
// clock and is not safe for concurrent use.
type Flap struct {
	faults int
	within time.Duration
	seen   map[string][]time.Duration // fault times by host, oldest first, up to the limit
}

// NewFlap returns a counter with a limit of that many faults within a duration.
func NewFlap(faults int, within time.Duration) *Flap {
	return &Flap{faults: faults, within: within, seen: map[string][]time.Duration{}}
}

// Fault records a host's fault, and reports whether the limit is reached. If so, the host's count is reset.
func (f *Flap) Fault(host string, now time.Duration) bool {
	seen := slices.DeleteFunc(f.seen[host], func(t time.Duration) bool { return now-t > f.within })
	seen = append(seen, now)
	if len(seen) < f.faults {
		f.seen[host] = seen
		return false
	}
	delete(f.seen, host)
	return true
}

// Forget resets a host's count.
func (f *Flap) Forget(host string) { delete(f.seen, host) }
