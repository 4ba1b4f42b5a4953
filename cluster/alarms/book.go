package alarms

import (
	"sync"
	"time"
)

// clockStepThreshold is how far the wall clock must jump to count as a step.
const clockSet = 3 * time.Second

// Book remembers when each alarm began. Members exchange these times, so that an alarm keeps its age across one
// member's restart and all show the same. Book reads no clock: the caller passes up, the monotonic time since boot.
type Book struct {
	// ClearAfter is how long an alarm must be absent before it is cleared, so that a flapping cause is one alarm.
	Patience time.Duration

	mu     sync.Mutex
	known  map[string]entry // by ID
	looked bool
	first  time.Duration // time since boot
	start  time.Time     // by the wall clock
}

type entry struct {
	since time.Time
	seen  time.Duration
	here  bool // since is by this machine's clock
}

// Update takes all current alarms and sets their Since: to the cause's timestamp if it has one, and otherwise to the
// earliest time at which any member knew of it. peerTimes holds the StartTimes of other members whose clocks are
// correct.
func (b *Book) Look(all []Alarm, told []map[string]int64, now time.Time, up time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.known == nil {
		b.known = map[string]entry{}
	}
	if !b.looked {
		b.looked, b.first = true, up
	}
	b.follow(now, up)
	for i := range all {
		a := &all[i]
		e, known := b.known[a.ID]
		if !known || up-e.seen > b.Patience {
			e = entry{since: now, here: true}
		}
		if !a.Since.IsZero() {
			e = entry{since: a.Since}
		} else {
			if !a.seen.IsZero() && a.seen.Before(e.since) {
				e.since = a.seen
			}
			for _, other := range told {
				if at, is := other[a.ID]; is && at < e.since.Unix() {
					e.since, e.here = time.Unix(at, 0), false
				}
			}
		}
		e.since = e.since.UTC().Truncate(time.Second)
		e.seen, a.Since = up, e.since
		b.known[a.ID] = e
	}
	for id, e := range b.known {
		if up-e.seen > b.Patience {
			delete(b.known, id)
		}
	}
}

// StartTimes returns the Unix time at which each alarm began, for the books of other members.
func (b *Book) Told(now time.Time, up time.Duration) map[string]int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.follow(now, up)
	all := make(map[string]int64, len(b.known))
	for id, e := range b.known {
		if up-e.seen <= b.Patience {
			all[id] = e.since.Unix()
		}
	}
	return all
}

// adjustForClockStep corrects local timestamps after the wall clock was stepped. Many machines boot with the wrong
// time.
func (b *Book) follow(now time.Time, up time.Duration) {
	start := now.Round(0).Add(-up)
	by := start.Sub(b.start)
	if b.start.IsZero() || by.Abs() > clockSet {
		for id, e := range b.known {
			if e.here {
				e.since = e.since.Add(by)
				b.known[id] = e
			}
		}
		b.start = start
	}
}

// Cleared returns those of ids that have been cleared. It returns none until the book has been updated for ClearAfter.
func (b *Book) Over(ids []string, up time.Duration) (over []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.looked || up-b.first <= b.Patience {
		return nil
	}
	for _, id := range ids {
		if _, known := b.known[id]; !known {
			over = append(over, id)
		}
	}
	return over
}
