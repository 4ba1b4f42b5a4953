package fencing

import "time"

// Standing is the debounced state of something that can flap.
type Standing string

const (
	Unknown  Standing = ""         // it has never been observed
	Lost     Standing = "lost"     // it has been down for the whole loss timeout
	Unsteady Standing = "unsteady" // it went down or came back recently
	Works    Standing = "works"    // it is up, and has been for long enough
)

// resetFactor times the longest hold time is how long something must stay up until earlier losses are forgotten. With a
// smaller factor, something that fails whenever it is trusted would restart from the shortest hold time each time.
const resetFactor = 24

// Debouncer tracks something that can flap, such as a link's carrier. It counts as lost only after being down for a
// while. It works again only after staying up for a hold time, which doubles with each loss. A guest that is moved from
// what is lost to what works therefore does not bounce because of a loose contact. A Debouncer reads no clock and is
// not safe for concurrent use.
type Debouncer struct {
	lossTimeout      time.Duration
	minHold, maxHold time.Duration // bounds of hold

	known, up bool
	since     time.Duration // time of the last change
	hold      time.Duration // how long it must now stay up
}

// NewDebouncer returns a Debouncer that reports a loss after lossTimeout, and recovery after a time between minHold and
// maxHold.
func NewDebouncer(lossTimeout, minHold, maxHold time.Duration) *Debouncer {
	return &Debouncer{lossTimeout: lossTimeout, minHold: minHold, maxHold: maxHold}
}

// Observe records a sample. If the first one is up, the state is Works at once.
func (s *Debouncer) Observe(now time.Duration, up bool) {
	if s.known && up == s.up {
		return
	}
	if s.known && !up {
		if now-s.since >= resetFactor*s.maxHold {
			s.hold = 0
		}
		s.hold = min(max(2*s.hold, s.minHold), s.maxHold)
	}
	s.known, s.up, s.since = true, up, now
}

// Standing returns the debounced state.
func (s *Debouncer) Standing(now time.Duration) Standing {
	age := now - s.since
	switch {
	case !s.known:
		return Unknown
	case !s.up && age >= s.lossTimeout:
		return Lost
	case s.up && age >= s.hold:
		return Works
	}
	return Unsteady
}
