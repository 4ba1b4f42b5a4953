package epochs

import (
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
)

// An epoch's size is its dirty pages plus its disk writes. At the limit the epoch ends, or the guest pauses until it
// can. The limits leave headroom for what the guest writes until the next count of dirty pages, so that an epoch stays
// within 128 MiB and one second of transmission.
const (
	// MaxBytes is the limit on any link.
	MaxBytes = 80 << 20
	// streamTime expresses the limit as transmission time, and minBytes is its floor.
	streamTime = 500 * time.Millisecond
	minBytes   = 256 << 10
	// sampleBytes is the smallest epoch that is used to estimate the stream's throughput.
	sampleBytes = 64 << 10
	// rateWindow is how much of the stream's busy time the throughput is averaged over.
	rateWindow = time.Second
	// burstDuration is how long after a large epoch dirty pages are counted more often than once per heartbeat.
	burstDuration = 3 * time.Second
)

// bounds is the state from which the size limit is computed.
type bounds struct {
	bytes float64       // recently transmitted
	busy  time.Duration // time that took

	countInterval time.Duration
	burstEnd      time.Duration
	grewTo        int // dirty pages of the running epoch, as of the last call of Grew
	perSlice      int // pages that the next time slice may add: 1.5 times the recent maximum
}

// Transmitted records the size of an acknowledged epoch, and how long it occupied the stream.
func (p *Policy) Transmitted(bytes int, took time.Duration) {
	b := &p.bounds
	if bytes < sampleBytes {
		return
	}
	if keep := max(rateWindow-took, 0); b.busy > keep {
		b.bytes, b.busy = b.bytes*float64(keep)/float64(b.busy), keep
	}
	b.bytes, b.busy = b.bytes+float64(bytes), b.busy+took
}

// SizeLimit returns the size limit of an epoch in bytes.
func (p *Policy) SizeLimit() int {
	if p.bounds.busy <= 0 {
		return MaxBytes
	}
	return int(min(max(p.bounds.bytes*float64(streamTime)/float64(p.bounds.busy), minBytes), MaxBytes))
}

// CapturePages returns the buffer size, in pages, for an epoch that slightly exceeds the limit of a fast link.
func (p *Policy) CapturePages() int {
	return min(MaxBytes/checkpoint.PageSize, 4*p.DirtyBudget) * 9 / 8
}

// writeLimit returns Limits.WriteBytes, or less if output waits for a slow link.
func (p *Policy) writeLimit(f Facts) int {
	if !f.Gated {
		return p.WriteBytes
	}
	return min(p.WriteBytes, p.SizeLimit()/4)
}

// atLimit records a count of dirty pages, and reports whether the running epoch must not grow.
func (p *Policy) atLimit(f Facts, dirty int, now time.Duration) bool {
	size, limit := dirty*checkpoint.PageSize+f.Written, p.SizeLimit()
	if dirty > 0 && size >= limit/4 {
		every := time.Duration(float64(now-p.began) * float64(limit/8) / float64(size))
		p.bounds.countInterval, p.bounds.burstEnd = max(every, time.Millisecond), now+burstDuration
	}
	return p.reachesLimit(f, dirty)
}

func (p *Policy) reachesLimit(f Facts, dirty int) bool {
	return dirty > 4*p.DirtyBudget || dirty > 0 && dirty*checkpoint.PageSize+f.Written >= p.SizeLimit()
}

// Grew records the count of dirty pages that a vCPU takes after each time slice. Only the size limit applies. MaxBytes
// bounds memory use, so it counts as reached if the next slice may reach it. A lower limit does not, because that would
// pause guests whose working set is below it.
func (p *Policy) Grew(f Facts, dirty int) {
	b := &p.bounds
	b.grewTo, b.perSlice = dirty, max((dirty-b.grewTo)*3/2, b.perSlice*15/16)
	near := dirty > 0 && (dirty+b.perSlice)*checkpoint.PageSize+f.Written >= MaxBytes
	switch {
	case f.Replica == Absent || !near && !p.reachesLimit(f, dirty):
	case f.InFlight >= p.InFlight:
		p.oversized = true
	default:
		p.wanted = true
	}
}

// ExpectBurst is called when a guest is no longer throttled.
func (p *Policy) ExpectBurst(now time.Duration) {
	p.bounds.countInterval, p.bounds.burstEnd = time.Millisecond, now+burstDuration
}

// CountAgain returns the delay until Measured is due, or 0 if that is not before the next heartbeat.
func (p *Policy) CountAgain(now time.Duration) time.Duration {
	if now >= p.bounds.burstEnd || p.bounds.countInterval >= p.Heartbeat {
		return 0
	}
	return p.bounds.countInterval
}
