package epochs

import "time"

// roundTrip estimates the round-trip time to the replica from its acknowledgements.
//
// Within a building, an acknowledgement arrives so quickly that output which has missed an epoch can wait for it, and
// the next epoch takes everything that has accumulated. On a long link that output would wait for two round trips
// instead of one, so several epochs are kept in flight there, spread over a round trip.
type roundTrip struct {
	shortest  time.Duration // the shortest recent time from sending an epoch to its acknowledgement; 0 if unknown
	windowMin time.Duration // the same within the current window
	count     int
}

const (
	// longLinkRTT is the round-trip time from which a link counts as long. Below it, saving epochs is worth the wait,
	// and timers are not precise enough.
	longLinkRTT = 2 * time.Millisecond
	// rttWindow is how many acknowledgements it takes to accept a longer round trip. Other processes delay many
	// acknowledgements, but not all.
	rttWindow = 16
	// batchShare limits the wait for more output to this fraction of a round trip.
	batchShare = 8
)

// acknowledged records the time from sending an epoch to its acknowledgement.
func (d *roundTrip) acknowledged(after time.Duration) {
	if d.count == 0 || after < d.windowMin {
		d.windowMin = after
	}
	d.count++
	if d.shortest = min(d.shortest, after); d.count == rttWindow {
		d.shortest, d.count = d.windowMin, 0
	}
}

// longLink reports whether the link is so long that several epochs are kept in flight. It is false on a single CPU:
// there one epoch gathers the replies to all clients anyway, and each further one would take CPU time from the guest.
func (p *Policy) longLink() bool { return p.rtt.shortest >= longLinkRTT && !p.SingleCPU }

// epochSpacing returns how long after an epoch the next one may end for urgent output while the first is still in
// flight. It returns 0 if the next one must wait.
func (p *Policy) epochSpacing() time.Duration {
	if !p.longLink() {
		return 0
	}
	return p.rtt.shortest / time.Duration(p.InFlight)
}

// batchDelay returns how long output may wait for more output. That is small compared to its wait for the epoch.
func (p *Policy) batchDelay() time.Duration {
	if p.longLink() {
		return min(p.rtt.shortest/batchShare, maxSoonDelay)
	}
	return min(p.delay, maxSoonDelay)
}
