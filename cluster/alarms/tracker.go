package alarms

import (
	"sync"
	"time"
)

// clockStepThreshold is how far the wall clock must jump to count as a step.
const clockStepThreshold = 3 * time.Second

// Tracker remembers when each alarm began. Members exchange these times, so that an alarm keeps its age across one
// member's restart and all show the same. Tracker reads no clock: the caller passes up, the monotonic time since boot.
type Tracker struct {
	// ClearAfter is how long an alarm must be absent before it is cleared, so that a flapping cause is one alarm.
	ClearAfter time.Duration

	mu          sync.Mutex
	known       map[string]entry // by ID
	updated     bool
	firstUpdate time.Duration // time since boot
	bootTime    time.Time     // by the wall clock
}

type entry struct {
	since      time.Time
	lastSeen   time.Duration
	localClock bool // since is by this machine's clock
}

// Update takes all current alarms and sets their Since: to the cause's timestamp if it has one, and otherwise to the
// earliest time at which any member knew of it. peerTimes holds the StartTimes of other members whose clocks are
// correct.
func (b *Tracker) Update(all []Alarm, peerTimes []map[string]int64, now time.Time, up time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.known == nil {
		b.known = map[string]entry{}
	}
	if !b.updated {
		b.updated, b.firstUpdate = true, up
	}
	b.adjustForClockStep(now, up)
	for i := range all {
		a := &all[i]
		e, known := b.known[a.ID]
		if !known || up-e.lastSeen > b.ClearAfter {
			e = entry{since: now, localClock: true}
		}
		if !a.Since.IsZero() {
			e = entry{since: a.Since}
		} else {
			if !a.firstSeen.IsZero() && a.firstSeen.Before(e.since) {
				e.since = a.firstSeen
			}
			for _, other := range peerTimes {
				if at, is := other[a.ID]; is && at < e.since.Unix() {
					e.since, e.localClock = time.Unix(at, 0), false
				}
			}
		}
		e.since = e.since.UTC().Truncate(time.Second)
		e.lastSeen, a.Since = up, e.since
		b.known[a.ID] = e
	}
	for id, e := range b.known {
		if up-e.lastSeen > b.ClearAfter {
			delete(b.known, id)
		}
	}
}

// StartTimes returns the Unix time at which each alarm began, for the trackers of other members.
func (b *Tracker) StartTimes(now time.Time, up time.Duration) map[string]int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.adjustForClockStep(now, up)
	all := make(map[string]int64, len(b.known))
	for id, e := range b.known {
		if up-e.lastSeen <= b.ClearAfter {
			all[id] = e.since.Unix()
		}
	}
	return all
}

// adjustForClockStep corrects local timestamps after the wall clock was stepped. Many machines boot with the wrong
// time.
func (b *Tracker) adjustForClockStep(now time.Time, up time.Duration) {
	start := now.Round(0).Add(-up)
	by := start.Sub(b.bootTime)
	if b.bootTime.IsZero() || by.Abs() > clockStepThreshold {
		for id, e := range b.known {
			if e.localClock {
				e.since = e.since.Add(by)
				b.known[id] = e
			}
		}
		b.bootTime = start
	}
}

// Cleared returns those of ids that have been cleared. It returns none until the tracker has been updated for ClearAfter.
func (b *Tracker) Cleared(ids []string, up time.Duration) (over []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.updated || up-b.firstUpdate <= b.ClearAfter {
		return nil
	}
	for _, id := range ids {
		if _, known := b.known[id]; !known {
			over = append(over, id)
		}
	}
	return over
}
