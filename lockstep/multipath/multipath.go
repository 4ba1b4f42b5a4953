// Package multipath chooses among the links to a peer: which one a checkpoint stream uses, when it leaves that one, and
// when it returns. It is pure: the caller supplies times from a monotonic clock that is never 0. Nothing here decides
// which host may run a guest. A stream that moves to another link still belongs to the same pair.
package multipath

import "time"

const (
	// minHoldDown is how long a better link must be good before a stream returns to it. The time doubles with each
	// failure within failureWindow, up to maxHoldDown, so that a flapping link is left alone.
	minHoldDown   = 10 * time.Second
	maxHoldDown   = 10 * time.Minute
	failureWindow = time.Hour
	// narrowDuration is how long a link that drops full-size packets is used with small ones before full-size ones are
	// tried again.
	narrowDuration = 5 * time.Minute
	// reportDelay is how long a link must be down, and another one good, before that is reported.
	reportDelay = time.Second
	// ignoreSilences is for how many silence timeouts a failed link counts as down, whatever still arrives over it.
	ignoreSilences = 5
)

// Set is the state of the links to one peer, in the configured order.
type Set struct {
	silence time.Duration
	links   []state
	used    int // by the stream; -1 if none
	next    int // the one to try if none is known to be good

	lastAwake time.Duration
	awake     time.Duration // what the last call of Awake returned
}

type state struct {
	lastReceived time.Duration // 0 if nothing has arrived since it failed
	since        time.Duration // start of the current period in which it is good
	rtt          time.Duration
	failed       time.Duration // when it last stopped being good
	ignoreUntil  time.Duration // messages before this time don't make it good
	failures     int           // number of failures, each less than failureWindow after the last
	narrow       time.Duration // until when only small packets are sent
	why          string
	slow         bool      // it was abandoned for its latency, and has not been used since
	reported     Condition // by Changed
}

// Condition is the state of a link as the API reports it.
type Condition string

const (
	Good   Condition = "good"
	Narrow Condition = "narrow" // good for small packets only; full-size ones are dropped
	Down   Condition = "down"
)

// New returns a Set of n links with unknown state. A link is good if a message has arrived over it within silence.
func New(n int, silence time.Duration) *Set {
	return &Set{silence: silence, links: make([]state, n), used: -1}
}

// Len returns the number of links.
func (s *Set) Len() int { return len(s.links) }

// Awake returns the end of this process's last stall. It must be called several times per silence timeout, because a
// longer gap between two calls counts as a stall. The links were not observed during a stall, so silence and missing
// answers count from its end.
func (s *Set) Awake(now time.Duration) time.Duration {
	if s.lastAwake != 0 && now-s.lastAwake > s.silence {
		s.awake = now
	}
	s.lastAwake = now
	return s.awake
}

// Received records a message from the peer over a link, with its round-trip time, or 0 if that is unknown.
func (s *Set) Received(i int, now, rtt time.Duration) {
	l := &s.links[i]
	if now < l.ignoreUntil {
		return
	}
	if !s.good(i, now) {
		s.endGoodPeriod(l, now)
		l.since = now
	}
	l.lastReceived, l.why = max(l.lastReceived, now), ""
	if rtt != 0 {
		l.rtt = rtt
	}
}

// Failed records that a link is unusable. If there are other links, it is ignored for a while: what still arrives over
// it proves nothing about what is dropped.
func (s *Set) Failed(i int, now time.Duration, why string) {
	l := &s.links[i]
	s.endGoodPeriod(l, now)
	l.lastReceived, l.why = 0, why
	if len(s.links) > 1 {
		l.ignoreUntil = now + ignoreSilences*s.silence
	}
}

// endGoodPeriod counts a failure if the link has been good.
func (s *Set) endGoodPeriod(l *state, now time.Duration) {
	if l.since == 0 {
		return
	}
	if now-l.failed > failureWindow {
		l.failures = 0
	}
	l.since, l.failed = 0, now
	l.failures++
}

// MarkNarrow records that a link passes small packets and drops full-size ones. It is used with small ones from now on.
func (s *Set) MarkNarrow(i int, now time.Duration) { s.links[i].narrow = now + narrowDuration }

// Small reports whether only small packets should be sent over a link.
func (s *Set) Small(i int, now time.Duration) bool { return now < s.links[i].narrow }

func (s *Set) good(i int, now time.Duration) bool {
	l := &s.links[i]
	return l.lastReceived != 0 && now-l.lastReceived <= s.silence
}

// Use records which link the stream uses, or -1 for none.
func (s *Set) Use(i int) {
	if s.used = i; i >= 0 {
		s.links[i].slow = false
	}
}

// Slow keeps the stream from returning to a link until that is about as fast as the one in use.
func (s *Set) Slow(i int) { s.links[i].slow = true }

// Used returns the link that the stream uses, or -1.
func (s *Set) Used() int { return s.used }

// Pick chooses the link for a new stream: the first good one that passes full-size packets, else the first good one,
// else each in turn.
func (s *Set) Pick(now time.Duration) int {
	if i := s.best(now, -1); i >= 0 {
		return i
	}
	i := s.next % len(s.links)
	s.next = i + 1
	return i
}

// best returns the first good link other than except, preferring those that pass full-size packets. It returns -1 if
// there is none.
func (s *Set) best(now time.Duration, except int) int {
	narrow := -1
	for i := range s.links {
		switch {
		case i == except || !s.good(i, now):
		case !s.Small(i, now):
			return i
		case narrow < 0:
			narrow = i
		}
	}
	return narrow
}

// AliveElsewhere reports whether the peer has responded over another link since the stream fell silent. In that case
// the link has failed, not the peer. silent is the time of the stream's last message or its last progress, whichever is
// earlier.
func (s *Set) AliveElsewhere(now, silent time.Duration) bool {
	i := s.best(now, s.used)
	return i >= 0 && s.links[i].lastReceived-silent > s.silence/4
}

// Faster reports whether another link works with less than half the given round-trip time.
func (s *Set) Faster(now, rtt time.Duration) bool {
	i := s.best(now, s.used)
	return i >= 0 && 2*s.links[i].rtt < rtt
}

// ShouldReturn reports whether the stream should return to a link that precedes its own, or that passes full-size
// packets.
func (s *Set) ShouldReturn(now time.Duration) bool {
	if s.used < 0 {
		return false
	}
	i := s.best(now, -1)
	better := i >= 0 && i != s.used && (i < s.used || s.Small(s.used, now) && !s.Small(i, now))
	if better && s.links[i].slow && s.links[i].rtt > 2*s.links[s.used].rtt {
		return false
	}
	return better && now-s.links[i].since >= s.holdDown(i, now)
}

func (s *Set) holdDown(i int, now time.Duration) time.Duration {
	l := &s.links[i]
	if l.failures <= 1 || now-l.failed > failureWindow {
		return minHoldDown
	}
	return min(minHoldDown<<min(l.failures-1, 10), maxHoldDown)
}

// Link is the reported state of a link.
type Link struct {
	Used      bool
	Condition Condition
	RTT       time.Duration // 0 if unknown
	Why       string        // why it is down
}

// Changed returns a link's state, and true if its condition differs from the last reported one and has done so for a
// while, so that a flapping link does not flood the log. A link is reported as down only while another one works.
// Otherwise the peer may be the cause.
func (s *Set) Changed(i int, now time.Duration) (Link, bool) {
	l := &s.links[i]
	state := s.State(i, now)
	switch {
	case state.Condition == l.reported:
		return state, false
	case state.Condition == Down:
		other := s.best(now, i)
		if other < 0 || now-s.links[other].since < reportDelay || now-l.failed < reportDelay {
			return state, false
		}
	case l.reported == "" && state.Condition == Good:
		l.reported = Good // the expected state needs no report
		return state, false
	case now-l.since < minHoldDown:
		return state, false
	}
	l.reported = state.Condition
	return state, true
}

// State returns the state of a link.
func (s *Set) State(i int, now time.Duration) Link {
	l := &s.links[i]
	out := Link{Used: i == s.used, Condition: Good, RTT: l.rtt}
	switch {
	case !s.good(i, now):
		out.Condition, out.RTT, out.Why = Down, 0, l.why
		if out.Why == "" {
			out.Why = "silent"
		}
	case s.Small(i, now):
		out.Condition = Narrow
	}
	return out
}
