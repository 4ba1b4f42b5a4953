package dataplane

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// loopRule defines a boot loop as a number of consecutive boots, each of which ended within a time limit.
type loopRule struct {
	boots  int
	within time.Duration
	text   string
}

var (
	crashRule = loopRule{3, 5 * time.Minute, "the guest crashes at every boot"}
	// A kernel that panics before it has loaded pvpanic just resets the machine. So do installers and updates, but only
	// a few times.
	resetRule = loopRule{8, time.Minute, "the guest resets at every boot"}
)

// streak counts consecutive short boots.
type streak struct {
	boots   int
	first   time.Duration // when the first one ended
	booted  time.Duration // when the current one began
	longest time.Duration // uptime
}

// continues reports whether the current boot may still fail. A loop ends once a boot has clearly outlasted the failed
// ones.
func (s *streak) continues(r loopRule, now time.Duration) bool {
	limit := r.within
	if s.boots >= r.boots {
		limit = min(limit, max(ipc.BootTime, 2*s.longest))
	}
	return s.boots > 0 && now-s.booted < limit
}

func (s *streak) add(r loopRule, now, pause time.Duration) {
	if s.continues(r, now) {
		s.longest = max(s.longest, now-s.booted)
	} else {
		*s = streak{first: now}
	}
	s.boots++
	s.booted = now + pause
}

// crashLoop detects a guest that fails at every boot.
type crashLoop struct{ crashes, resets streak }

// reset records a reset that the guest has caused. It boots again after the pause.
func (l *crashLoop) reset(crashed bool, now, pause time.Duration) {
	if crashed {
		l.crashes.add(crashRule, now, pause)
	}
	l.resets.add(resetRule, now, pause)
}

// active describes the current loop and returns its start. The text is empty if there is none.
func (l *crashLoop) active(now time.Duration) (text string, since time.Duration) {
	switch {
	case l.crashes.boots >= crashRule.boots && l.crashes.continues(crashRule, now):
		return crashRule.text, l.crashes.first
	case l.resets.boots >= resetRule.boots && l.resets.continues(resetRule, now):
		return resetRule.text, l.resets.first
	}
	return "", 0
}
