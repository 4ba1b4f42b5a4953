package fencing

import "time"

// CheckInterval returns how often a process checks for its own stalls and for its peer's silence. That is usually the
// heartbeat interval, because it wakes up for heartbeats anyway.
func CheckInterval(silence, heartbeat time.Duration) time.Duration {
	return max(min(heartbeat, silence/3), time.Millisecond)
}

// RoundToHeartbeats rounds d to whole heartbeats if it is at least one, so that a Ticker with that interval coincides
// with them.
func RoundToHeartbeats(d, heartbeat time.Duration) time.Duration {
	if d < heartbeat {
		return d
	}
	return d.Round(heartbeat)
}

// Ticker is a time.Ticker for frequent periodic work. All tickers of a process that have the same interval fire
// together, so the process wakes up only once for them. Each process has its own phase. Otherwise all guests of a host
// would compete for its CPUs at the same time.
type Ticker struct {
	C        <-chan time.Time
	timer    *time.Timer
	clock    Clock
	interval time.Duration
	process  string
	due      time.Duration
}

// NewTicker returns a Ticker. process is any name that is unique to this process. The caller must call Next after each
// tick, and Stop at the end.
func NewTicker(clock Clock, interval time.Duration, process string) *Ticker {
	timer := time.NewTimer(time.Hour)
	t := &Ticker{C: timer.C, timer: timer, clock: clock, interval: interval, process: process}
	t.Next()
	return t
}

// Next schedules the next tick.
func (t *Ticker) Next() {
	now := t.clock()
	t.due = now + untilTick(func() time.Duration { return now }, t.interval, t.process)
	t.timer.Reset(t.due - now)
}

// Due returns the time for which the tick was scheduled.
func (t *Ticker) Due() time.Duration { return t.due }

// Stop stops the Ticker.
func (t *Ticker) Stop() { t.timer.Stop() }

// untilTick returns the time until the next tick.
func untilTick(clock Clock, interval time.Duration, process string) time.Duration {
	offset := uint32(2166136261) // FNV-1a
	for _, b := range []byte(process) {
		offset = (offset ^ uint32(b)) * 16777619
	}
	left := interval - (clock()+time.Duration(offset))%interval
	if left < interval/8 { // the timer was a little early, or the last tick very late
		left += interval
	}
	return left
}
