package degradation

import "time"

const (
	// A round trip is late if it exceeds its limit by lateMargin, or at all lateStreak times in a row. Busy hosts delay
	// only some, and briefly.
	lateMargin = 20 * time.Millisecond
	lateStreak = 6
	// unstableLosses streams, each lost within RecentFor of the one before, make a link unstable.
	unstableLosses = 3
)

// Link times probes that travel in the checkpoint stream, one at a time.
type Link struct {
	// Delayed is the share of late probes, and Slow of those that neither host accounts for.
	Delayed, Slow Level
	// RTT is the latest round-trip time.
	RTT time.Duration

	trips  baseline
	sentAt time.Duration // of the outstanding probe; 0 if there is none
	bytes  uint64        // written between that probe and the one before
	streak int
	late   bool // the latest probe was late

	since      time.Duration // the start of the current throughput measurement
	delivered  uint64        // since then
	rate, peak float64       // bytes per second

	losses int
	lostAt time.Duration
}

// Waiting reports whether a probe is outstanding.
func (l *Link) Waiting() bool { return l.sentAt != 0 }

// Sent records a probe, and the bytes that were written since the previous one.
func (l *Link) Sent(now time.Duration, bytes uint64) { l.sentAt, l.bytes = now, bytes }

// Connected records a new stream. If the replica has restarted, the link did not cause the loss of the last one.
func (l *Link) Connected(now time.Duration, restarted bool) {
	l.sentAt, l.since, l.delivered = 0, now, 0
	if restarted {
		l.losses = 0
	}
}

// Echoed records the reply to the outstanding probe.
func (l *Link) Echoed(now time.Duration, primary Host) {
	l.RTT, l.sentAt = now-l.sentAt, 0
	if l.streak++; l.RTT <= l.limit(primary) {
		l.streak = 0
	}
	l.late = l.streak >= lateStreak || l.RTT > l.limit(primary)+lateMargin
	l.trips.add(now, l.RTT, l.streak > 0)
	if l.delivered += l.bytes; now-l.since >= time.Second {
		l.rate = float64(l.delivered) / (now - l.since).Seconds()
		l.peak, l.since, l.delivered = max(l.peak, l.rate), now, 0
	}
}

func (l *Link) limit(primary Host) time.Duration { return l.trips.limit() + 2*primary.Tolerance() }

// Sample is called once per period. inUse is true if output waits for the link.
func (l *Link) Sample(now, period time.Duration, inUse bool, primary Host, replica Report) {
	late := l.late || l.Waiting() && now-l.sentAt > l.limit(primary)+lateMargin
	waits := inUse && primary.CPU.Percent() < lowPercent
	// Near its peak throughput the link is merely saturated.
	late = late && waits && l.rate < l.peak/slowFactor
	// After an evacuation the replica has stalled throughout the link's history.
	l.Delayed.Add(period, late || waits && replica.CPU >= highPercent)
	l.Slow.Add(period, late && max(replica.CPU, replica.Busy) < lowPercent)
}

// Lost records that an established stream has failed.
func (l *Link) Lost(now time.Duration) {
	if now-l.lostAt > RecentFor {
		l.losses = 0
	}
	l.losses, l.lostAt = l.losses+1, now
}

// Degraded reports whether the link is slow, or fails repeatedly while both hosts run.
func (l *Link) Degraded(now time.Duration, primary Host, replica Report) bool {
	unstable := l.losses >= unstableLosses && now-l.lostAt <= RecentFor
	return l.Slow.Degraded() || unstable && !primary.Impaired(now) && !replica.Stalled && max(replica.CPU, replica.Storage) < lowPercent
}

// ResetDelays forgets the recent delays of a link that is being abandoned, so that it is evaluated afresh when it is
// used again.
func (l *Link) ResetDelays() { l.Delayed, l.Slow, l.late, l.streak = Level{}, Level{}, false, 0 }
