package epochs

import "time"

// distance is how long the link to the replica is, by the acknowledgements that come over it.
//
// Within a building an acknowledgement is there so soon that output which has missed an epoch waits for it, and the next epoch brings
// all that has come meanwhile. Over a long link that output would wait for two round trips instead of one. So there several epochs are
// on their way at a time, spread over a round trip.
type distance struct {
	trip  time.Duration // the shortest time of late from sending an epoch to its acknowledgement; 0: nothing is known
	least time.Duration // the same of the running count
	count int
}

const (
	// farFrom is from which round trip on a link is long. On a shorter one the epochs that are saved are worth more than the wait, and
	// timers are not exact enough.
	farFrom = 2 * time.Millisecond
	// recentTrips are as many acknowledgements as it takes to believe that a link has become longer. Other processes delay many of them, but
	// not all.
	recentTrips = 16
	// companyShare is the part of a round trip that output waits for company, at most.
	companyShare = 8
)

// acknowledged takes how long after it had been sent an epoch was acknowledged.
func (d *distance) acknowledged(after time.Duration) {
	if d.count == 0 || after < d.least {
		d.least = after
	}
	d.count++
	if d.trip = min(d.trip, after); d.count == recentTrips {
		d.trip, d.count = d.least, 0
	}
}

// far reports that the link is so long that several epochs are on their way at a time. None is where all share one processor: there one epoch
// gathers the replies to all clients anyway, and each further one would take time from the guest.
func (p *Policy) far() bool { return p.distance.trip >= farFrom && !p.OneProcessor }

// apart is how long after an epoch the next one ends for output that somebody waits for, although the first is still on its way. 0: it does
// not.
func (p *Policy) apart() time.Duration {
	if !p.far() {
		return 0
	}
	return p.distance.trip / time.Duration(p.InFlight)
}

// company is for how long output can wait for more: little beside what it waits for its epoch anyway.
func (p *Policy) company() time.Duration {
	if p.far() {
		return min(p.distance.trip/companyShare, soonMost)
	}
	return min(p.delay, soonMost)
}
