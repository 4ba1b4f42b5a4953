// Package precopy decides how a mirrored guest's memory is copied to its replica: when the pre-copy rounds end, how
// much the vCPUs are throttled so that they converge, and how the copy shares the stream with the guest's replies. It
// does no I/O and reads no clock.
package precopy

import "time"

const (
	// fewPages do not justify another round.
	fewPages = 256
	// shrinkTo is the target size of a round after a throttling step, relative to the previous round.
	shrinkTo = 0.35
	// minShare is the smallest fraction of the time in which the vCPUs run.
	minShare = 0.01
	// maxMisses is how many rounds may wrongly appear to be the last one before the guest is throttled anyway.
	maxMisses = 3
	// calmCounts consecutive calm counts suspend the throttle. Each relapse doubles that number, so the copy also
	// converges for a guest that writes in bursts.
	calmCounts = 5

	period  = 30 * time.Millisecond
	maxStop = 200 * time.Millisecond
)

// Limits are the maximum sizes of the epoch that completes the copy, in pages.
type Limits struct {
	Budget int // for a guest that is not throttled
	Link   int // for one that is
	Max    int // once throttling is exhausted
}

// Rounds is the state of one copy. The first round sends all memory, and each further one what the guest has written
// meanwhile.
type Rounds struct {
	Done     int     // rounds
	Throttle float64 // fraction of the time in which the vCPUs are paused
	// Final is the number of dirty pages up to which a pause copies them, and so completes the copy.
	Final int

	size, left int // pages of this round, and those that are still to be taken from the dirty log
	misses     int

	sent, backlog  int // pages, as of the last count
	calm, relapses int
}

// Throttles reports whether Throttle applies. A round can last far longer than the load that caused it.
func (r *Rounds) Throttles() bool { return r.Throttle > 0 && r.calm < calmCounts<<r.relapses }

// Counted is called about once per second with the number of pages sent so far, and the number that the replica lacks.
// The guest is calm if the copy would converge without throttling.
func (r *Rounds) Counted(sent, backlog int) {
	transmitted := sent - r.sent
	if transmitted == 0 {
		return
	}
	written := float64(backlog - r.backlog + transmitted)
	if r.sent, r.backlog = sent, backlog; r.Throttles() {
		written /= 1 - r.Throttle
	}
	if written <= shrinkTo*float64(transmitted) {
		r.calm++
	} else {
		r.busy()
	}
}

func (r *Rounds) busy() {
	if r.Throttle > 0 && !r.Throttles() {
		r.relapses++
	}
	r.calm = 0
}

// Over reports whether the round has taken all its pages from the dirty log.
func (r *Rounds) Over() bool { return r.left <= 0 }

// Harvested records how many pages a pause has taken from the dirty log, and whether more remain.
func (r *Rounds) Harvested(pages int, more bool) {
	if r.left -= max(pages, 1); !more {
		r.left = 0
	}
}

// Next starts a round with the given number of dirty pages. sent is the number of pages that the copy has sent so far.
func (r *Rounds) Next(sent, dirty int, l Limits) {
	before := r.size
	if r.Done == 0 {
		before = sent
	}
	r.Done, r.size, r.left = r.Done+1, dirty, max(dirty, 1)
	switch r.Final = r.limit(l); {
	case dirty > min(fewPages, r.Final) && (dirty <= before/2 || sent == 0):
		r.Final = min(fewPages, r.Final)
	case dirty <= r.Final && r.misses < maxMisses:
		r.misses++
	default:
		r.busy()
		ratio := min(max(float64(dirty)/float64(max(before, 1)), 0.5), 1)
		r.Throttle = min(1-(1-r.Throttle)*shrinkTo/ratio, 1-minShare)
	}
}

func (r *Rounds) limit(l Limits) int {
	switch {
	case r.Exhausted():
		return l.Max
	case r.Throttle > 0:
		return l.Link
	}
	return min(l.Budget, l.Link)
}

// Exhausted reports whether the guest is throttled to the maximum.
func (r *Rounds) Exhausted() bool { return r.Throttle >= 1-minShare }

// RunFor returns how long the vCPUs run between two pauses.
func (r *Rounds) RunFor() time.Duration { return time.Duration((1 - r.Throttle) * float64(period)) }

// StopFor returns how long the vCPUs pause after running for ran, which a late timer makes longer than RunFor.
func (r *Rounds) StopFor(ran time.Duration) time.Duration {
	return min(time.Duration(float64(ran)*r.Throttle/(1-r.Throttle)), maxStop)
}
