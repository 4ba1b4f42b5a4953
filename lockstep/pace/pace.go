// Package pace computes the rate of a bulk transfer on a shared link. A sync uses all available bandwidth, and if that
// builds a queue, the epochs and output of every other guest wait in it. A transfer therefore measures the queueing
// delay of its own packets, and backs off while that is still small. This follows LEDBAT (RFC 6817), with TCP's
// multiplicative decrease, by which several transfers converge to equal shares. The package is pure.
package pace

import "time"

const (
	// Interval is how often Next should be called.
	Interval = 100 * time.Millisecond
	// target is the queueing delay above which a transfer backs off.
	target = 3 * time.Millisecond

	minRate     = 1 << 20 // bytes per second
	maxRate     = 100 << 30
	step        = 1 << 20 // added with each call while there is no queue
	initialRate = 32 << 20
	backoff     = 0.7
	// share is the fraction of its best rate that a transfer always keeps: an overloaded host also answers late,
	// without any queue.
	share = 1.0 / 8
)

// Pace is the state of one transfer. The zero value starts one.
type Pace struct {
	rate      float64
	best      float64 // highest delivery rate so far
	congested bool    // a queue has been seen, so the rate grows by steps instead of doubling
}

// Next takes the latest round-trip time, the connection's shortest one, and the delivery rate. It returns the allowed
// rate. Rates are in bytes per second.
func (p *Pace) Next(rtt, shortest time.Duration, delivered uint64) uint64 {
	p.best = max(p.best, float64(delivered))
	switch queue := rtt - shortest; {
	case p.rate == 0:
		p.rate = initialRate
	case queue > target:
		p.congested = true
		if a := float64(delivered); a > 0 {
			p.rate = min(p.rate, a) // any allowance beyond it was never used
		}
		p.rate *= backoff
	case !p.congested:
		p.rate *= 2
	default:
		p.rate += step
	}
	p.rate = min(max(p.rate, minRate, p.best*share), maxRate)
	return uint64(p.rate)
}
