// Package multipath chooses among the links to a peer: which one a checkpoint stream takes, when it leaves that one, when
// it goes back. It is pure: times come from the caller, on a clock that never steps and is never 0. Nothing here
// decides who may run a guest; a stream that has moved to another link is the same pair's.
package multipath

import "time"

const (
	// settle is how long a better link has to be good before a stream goes back to it. It doubles with each
	// failure of the last hour, up to settleMax: a link that comes and goes is left alone.
	settle    = 10 * time.Second
	settleMax = 10 * time.Minute
	memory    = time.Hour
	// narrowFor is how long a link on which full packets vanish is used with small ones before those are tried again.
	narrowFor = 5 * time.Minute
	// certain is how long a link has to be down, and another one good, until people are told.
	certain = time.Second
	// shunned is how many silences a link that has failed counts as down, whatever still comes over it.
	shunned = 5
)

// Set is what is known of the links to one peer, in the operator's order.
type Set struct {
	silence time.Duration
	links   []state
	used    int // by the stream; -1: by none
	next    int // to be tried where none is known to be good

	looked time.Duration // the last call of Awake
	awake  time.Duration // what it returned
}

type state struct {
	heard  time.Duration // the last word that came over it; 0: none since it failed
	since  time.Duration // from when on it has been good without a break
	rtt    time.Duration
	failed time.Duration // when it last ceased to be good
	shun   time.Duration // until when it is not good, whatever is heard
	falls  int           // how often it has, with less than an hour in between
	narrow time.Duration // until when only small packets are sent
	why    string
	slow   bool      // it was left for its latency, and has not been used since
	told   Condition // by News
}

// Condition is a link's, for people and programs.
type Condition string

const (
	Good   Condition = "good"
	Narrow Condition = "narrow" // good for small packets only: full ones vanish on the way
	Down   Condition = "down"
)

// New makes a Set of n links, of which none has been heard of. A link is good that was heard within silence.
func New(n int, silence time.Duration) *Set {
	return &Set{silence: silence, links: make([]state, n), used: -1}
}

// Len is the number of links.
func (s *Set) Len() int { return len(s.links) }

// Awake returns since when this process has run without a standstill. It is called several times within each silence: a longer break
// between two calls is a standstill. What a link did meanwhile nobody has seen, so silence and missing answers count from here on.
func (s *Set) Awake(now time.Duration) time.Duration {
	if s.looked != 0 && now-s.looked > s.silence {
		s.awake = now
	}
	s.looked = now
	return s.awake
}

// Heard notes a word of the peer's over a link, and how long it took to come back (0: not known).
func (s *Set) Heard(i int, now, rtt time.Duration) {
	l := &s.links[i]
	if now < l.shun {
		return
	}
	if !s.good(i, now) {
		s.fall(l, now)
		l.since = now
	}
	l.heard, l.why = max(l.heard, now), ""
	if rtt != 0 {
		l.rtt = rtt
	}
}

// Failed notes that a link can't be used for now. Where there are others it is left alone for a moment: what still
// comes over it says nothing of what vanishes.
func (s *Set) Failed(i int, now time.Duration, why string) {
	l := &s.links[i]
	s.fall(l, now)
	l.heard, l.why = 0, why
	if len(s.links) > 1 {
		l.shun = now + shunned*s.silence
	}
}

// fall ends a time in which the link was good.
func (s *Set) fall(l *state, now time.Duration) {
	if l.since == 0 {
		return
	}
	if now-l.failed > memory {
		l.falls = 0
	}
	l.since, l.failed = 0, now
	l.falls++
}

// Vanish notes that small packets arrive over a link and full ones don't. It is tried with small ones from now on.
func (s *Set) Vanish(i int, now time.Duration) { s.links[i].narrow = now + narrowFor }

// Small says whether only small packets are to be sent over a link.
func (s *Set) Small(i int, now time.Duration) bool { return now < s.links[i].narrow }

func (s *Set) good(i int, now time.Duration) bool {
	l := &s.links[i]
	return l.heard != 0 && now-l.heard <= s.silence
}

// Use says which link the stream has taken; -1: none.
func (s *Set) Use(i int) {
	if s.used = i; i >= 0 {
		s.links[i].slow = false
	}
}

// Slow keeps the stream from going back to a link until that is about as fast as the one in use.
func (s *Set) Slow(i int) { s.links[i].slow = true }

// Used is the link that the stream has taken; -1: none.
func (s *Set) Used() int { return s.used }

// Pick chooses the link for a new stream: the first good one that takes full packets, else the first good one,
// else each in turn.
func (s *Set) Pick(now time.Duration) int {
	if i := s.best(now, -1); i >= 0 {
		return i
	}
	i := s.next % len(s.links)
	s.next = i + 1
	return i
}

// best is the first good link but one, those that take full packets before others; -1: none.
func (s *Set) best(now time.Duration, but int) int {
	narrow := -1
	for i := range s.links {
		switch {
		case i == but || !s.good(i, now):
		case !s.Small(i, now):
			return i
		case narrow < 0:
			narrow = i
		}
	}
	return narrow
}

// Elsewhere reports whether the peer has spoken over another link after the stream fell silent: then it is the
// link that fails, and not the peer. silent is when the stream last gave a sign of life or, where that is earlier,
// of progress.
func (s *Set) Elsewhere(now, silent time.Duration) bool {
	i := s.best(now, s.used)
	return i >= 0 && s.links[i].heard-silent > s.silence/4
}

// Faster reports that another link works, with less than half the round-trip time.
func (s *Set) Faster(now, rtt time.Duration) bool {
	i := s.best(now, s.used)
	return i >= 0 && 2*s.links[i].rtt < rtt
}

// Back reports whether the stream should go back to a link that comes before its own, or takes full packets.
func (s *Set) Back(now time.Duration) bool {
	if s.used < 0 {
		return false
	}
	i := s.best(now, -1)
	better := i >= 0 && i != s.used && (i < s.used || s.Small(s.used, now) && !s.Small(i, now))
	if better && s.links[i].slow && s.links[i].rtt > 2*s.links[s.used].rtt {
		return false
	}
	return better && now-s.links[i].since >= s.patience(i, now)
}

func (s *Set) patience(i int, now time.Duration) time.Duration {
	l := &s.links[i]
	if l.falls <= 1 || now-l.failed > memory {
		return settle
	}
	return min(settle<<min(l.falls-1, 10), settleMax)
}

// Link is what there is to say of a link.
type Link struct {
	Used      bool
	Condition Condition
	RTT       time.Duration // 0: not known
	Why       string        // it is down
}

// News tells of a link whose condition is another one than News has told last, and has been so for a while: one that
// comes and goes makes no long story. A link is known to have failed only while another one works; else it may be the
// peer.
func (s *Set) News(i int, now time.Duration) (Link, bool) {
	l := &s.links[i]
	state := s.State(i, now)
	switch {
	case state.Condition == l.told:
		return state, false
	case state.Condition == Down:
		other := s.best(now, i)
		if other < 0 || now-s.links[other].since < certain || now-l.failed < certain {
			return state, false
		}
	case l.told == "" && state.Condition == Good:
		l.told = Good // as it should be
		return state, false
	case now-l.since < settle:
		return state, false
	}
	l.told = state.Condition
	return state, true
}

// State tells of a link.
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
