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
const steadyForgets = 24

// Debouncer tracks something that can flap, such as a link's carrier. It counts as lost only after being down for a
// while. It works again only after staying up for a hold time, which doubles with each loss. A guest that is moved from
// what is lost to what works therefore does not bounce because of a loose contact. A Debouncer reads no clock and is
// not safe for concurrent use.
type Steady struct {
	patience    time.Duration
	least, most time.Duration // bounds of hold

	known, there bool
	since        time.Duration // time of the last change
	calm         time.Duration // how long it must now stay up
}

// NewDebouncer returns a Debouncer that reports a loss after lossTimeout, and recovery after a time between minHold and
// maxHold.
func NewSteady(patience, least, most time.Duration) *Steady {
	return &Steady{patience: patience, least: least, most: most}
}

// Observe records a sample. If the first one is up, the state is Works at once.
func (s *Steady) Note(now time.Duration, there bool) {
	if s.known && there == s.there {
		return
	}
	if s.known && !there {
		if now-s.since >= steadyForgets*s.most {
			s.calm = 0
		}
		s.calm = min(max(2*s.calm, s.least), s.most)
	}
	s.known, s.there, s.since = true, there, now
}

// Standing returns the debounced state.
func (s *Steady) Standing(now time.Duration) Standing {
	age := now - s.since
	switch {
	case !s.known:
		return Unknown
	case !s.there && age >= s.patience:
		return Lost
	case s.there && age >= s.calm:
		return Works
	}
	return Unsteady
}
