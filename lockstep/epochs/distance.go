package epochs

import "time"

// roundTrip estimates the round-trip time to the replica from its acknowledgements.
//
// Within a building, an acknowledgement arrives so quickly that output which has missed an epoch can wait for it, and
// the next epoch takes everything that has accumulated. On a long link that output would wait for two round trips
// instead of one, so several epochs are kept in flight there, spread over a round trip.
type distance struct {
	trip  time.Duration // the shortest recent time from sending an epoch to its acknowledgement; 0 if unknown
	least time.Duration // the same within the current window
	count int
}

const (
	// longLinkRTT is the round-trip time from which a link counts as long. Below it, saving epochs is worth the wait,
	// and timers are not precise enough.
	farFrom = 2 * time.Millisecond
	// rttWindow is how many acknowledgements it takes to accept a longer round trip. Other processes delay many
	// acknowledgements, but not all.
	recentTrips = 16
	// batchShare limits the wait for more output to this fraction of a round trip.
	companyShare = 8
)

// acknowledged records the time from sending an epoch to its acknowledgement.
func (d *distance) acknowledged(after time.Duration) {
	if d.count == 0 || after < d.least {
		d.least = after
	}
	d.count++
	if d.trip = min(d.trip, after); d.count == recentTrips {
		d.trip, d.count = d.least, 0
	}
}

// longLink reports whether the link is so long that several epochs are kept in flight. It is false on a single CPU:
// there one epoch gathers the replies to all clients anyway, and each further one would take CPU time from the guest.
func (p *Policy) far() bool { return p.distance.trip >= farFrom && !p.OneProcessor }

// epochSpacing returns how long after an epoch the next one may end for urgent output while the first is still in
// flight. It returns 0 if the next one must wait.
func (p *Policy) apart() time.Duration {
	if !p.far() {
		return 0
	}
	return p.distance.trip / time.Duration(p.InFlight)
}

// batchDelay returns how long output may wait for more output. That is small compared to its wait for the epoch.
func (p *Policy) company() time.Duration {
	if p.far() {
		return min(p.distance.trip/companyShare, soonMost)
	}
	return min(p.delay, soonMost)
}
