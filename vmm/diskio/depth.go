package diskio

import "time"

const (
	// MaxDepth is how many requests of one disk are issued to the storage at a time. Each occupies a thread.
	MaxDepth = 32

	// A request that takes longer than cachedTime plus cachedTimePerKiB has waited for the storage.
	cachedTime       = 40 * time.Microsecond
	cachedTimePerKiB = 500 * time.Nanosecond
	// stallTime without a result means the same. A shorter timer measurably slows cached requests.
	stallTime = 5 * time.Millisecond
	// overloadTime is a latency at which a deeper queue only makes healthy storage look hung.
	overloadTime = 500 * time.Millisecond

	// A slow request adds its weight to a score, and a fast one subtracts 1. Above deepScore, requests wait for the
	// storage. One slow request is not enough: its thread may have been preempted.
	readWeight  = 8
	writeWeight = 2
	deepScore   = readWeight
	maxScore    = 32
)

// depth decides from the latency of requests how many to execute at a time. The page cache is served best by a few
// workers that complete requests in batches, and a device by one worker per request.
type depth struct {
	shallow       int // workers for the page cache
	limit         int // requests at a time, from shallow to MaxDepth
	reads, writes int // scores
}

func newDepth(queues int) depth {
	return depth{shallow: max(2, queues), limit: MaxDepth, reads: deepScore + 1}
}

// deep reports whether requests are waiting for the storage.
func (d *depth) deep() bool { return max(d.reads, d.writes) > deepScore }

func (d *depth) stalled() { d.reads = max(d.reads, deepScore+readWeight) }

func (d *depth) observe(op Op, bytes int, took time.Duration) {
	if op == Write {
		bytes *= 2 // it also allocates pages
	}
	switch {
	case took <= cachedTime+time.Duration(bytes>>10)*cachedTimePerKiB:
		d.reads, d.writes = max(d.reads-1, 0), max(d.writes-1, 0)
		if op == Write {
			d.writes /= 2 // buffered writes mostly wait for each other, on the inode lock
		}
	case op == Read:
		d.reads = min(d.reads+readWeight, maxScore)
	default:
		d.writes = min(d.writes+writeWeight, maxScore)
	}
	if took > overloadTime {
		d.limit = max(d.limit-1, d.shallow)
	} else {
		d.limit = min(d.limit+1, MaxDepth)
	}
}
