package precopy

import (
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
)

const (
	minPages, firstPages, maxPages = 16, 64, 4096
	// batchTime is how long a batch should occupy the stream, and idleBatchTime the same after idleAfter without a reply.
	batchTime, idleBatchTime, idleAfter = 10 * time.Millisecond, 40 * time.Millisecond, time.Second
	// After a reply has waited behind batches, the stream is reserved for replies for yieldFactor times that wait.
	// Clients thus keep two thirds of their time.
	yieldFactor = 2
	// maxYield limits that after a stall of the replica.
	maxYield    = time.Second
	maxInFlight = 2
)

// Batches decides when copied pages are sent, and how many at once. They share one ordered stream with the epochs that
// replies wait for.
type Batches struct {
	pages      int
	inFlight   int
	rtt        time.Duration // the shortest time that any epoch has taken
	outputAt   time.Duration
	heldAt     time.Duration // since when a reply has waited behind batches; 0 if none does
	yieldUntil time.Duration
	applying   bool // the replica applies a batch after acknowledging it, which delays the next epoch too
	credit     int  // pages that the guest's disk writes have earned the copy
	earned     int  // the same, in the last epoch
}

// Pages returns the size of the next batch.
func (b *Batches) Pages() int {
	if b.pages == 0 {
		return firstPages
	}
	return min(max(b.pages, b.earned), maxPages)
}

// Due reports whether a batch may be sent. urgent is true if the guest is throttled for the copy, so that yielding
// would only prolong that.
func (b *Batches) Due(now time.Duration, urgent bool) bool {
	return b.inFlight < maxInFlight && (urgent || b.credit >= b.Pages() || b.heldAt == 0 && now >= b.yieldUntil)
}

// Sealed is called for each epoch. Disk writes earn the copy a share of the stream, so that they can't starve it.
func (b *Batches) Sealed(withBatch bool, writtenBytes int) {
	if withBatch {
		b.inFlight++
		b.credit = 0
	}
	if writtenBytes > 0 || !withBatch {
		b.earned = writtenBytes * 2 / 3 / checkpoint.PageSize
		b.credit += b.earned
	} else {
		b.earned /= 2
	}
}

// Output records that a reply is held.
func (b *Batches) Output(now time.Duration) {
	if b.outputAt = now; b.inFlight > 0 && b.heldAt == 0 {
		b.heldAt = now
	}
}

// Acked records how long an epoch occupied the stream, and how many batches are still in flight. If the copy starts or
// continues to yield, it returns for how long, and otherwise 0.
func (b *Batches) Acked(now, took time.Duration, withBatch bool, inFlight int) (rest time.Duration) {
	if b.inFlight = inFlight; b.rtt == 0 || took < b.rtt {
		b.rtt = took
	}
	if withBatch {
		b.resize(now, took)
	}
	switch {
	case inFlight == 0 && b.heldAt != 0:
		rest = min(yieldFactor*(now-b.heldAt), maxYield)
		b.heldAt, b.yieldUntil = 0, now+rest
	case b.applying && !withBatch && now-took < b.yieldUntil:
		rest = max(min(b.yieldUntil-now+(1+yieldFactor)*(took-b.rtt), maxYield), 0)
		b.yieldUntil = now + rest
	}
	b.applying = withBatch
	return rest
}

func (b *Batches) resize(now, took time.Duration) {
	limit := batchTime
	if b.outputAt == 0 || now-b.outputAt > idleAfter {
		limit = idleBatchTime
	}
	if b.pages == 0 {
		b.pages = firstPages
	}
	if took > limit+2*min(b.rtt, idleBatchTime) {
		b.pages = max(b.pages*3/4, minPages)
	} else {
		b.pages = min(b.pages*5/4, maxPages)
	}
}
