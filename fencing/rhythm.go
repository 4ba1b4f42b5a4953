package fencing

import "time"

// LookEvery is how often a process looks whether it has stood still, and whether its peer is silent: mostly as often as it sends heartbeats,
// because it wakes up for those anyway.
func LookEvery(silence, heartbeat time.Duration) time.Duration {
	return max(min(heartbeat, silence/3), time.Millisecond)
}

// Beats is d in whole heartbeats, if it is at least one: what a Ticker of that interval does falls together with them.
func Beats(d, heartbeat time.Duration) time.Duration {
	if d < heartbeat {
		return d
	}
	return d.Round(heartbeat)
}

// Ticker is a time.Ticker for what a process does many times a second, whether or not there is something to do. All tickers of a process
// that have the same interval tick at the same moments, so it wakes up once for all of them, and not once for each. Each process has moments of
// its own: otherwise all guests of a host would want its processors at the same time.
type Ticker struct {
	C        <-chan time.Time
	timer    *time.Timer
	clock    Clock
	interval time.Duration
	process  string
	due      time.Duration
}

// NewTicker returns a Ticker of a process, which has any name that is its own. After each tick Next has to be called, and Stop in the end.
func NewTicker(clock Clock, interval time.Duration, process string) *Ticker {
	timer := time.NewTimer(time.Hour)
	t := &Ticker{C: timer.C, timer: timer, clock: clock, interval: interval, process: process}
	t.Next()
	return t
}

// Next has the Ticker tick once more.
func (t *Ticker) Next() {
	now := t.clock()
	t.due = now + untilTick(func() time.Duration { return now }, t.interval, t.process)
	t.timer.Reset(t.due - now)
}

// Due is the time for which the tick was set.
func (t *Ticker) Due() time.Duration { return t.due }

// Stop ends it.
func (t *Ticker) Stop() { t.timer.Stop() }

// untilTick is how long it is until the next tick.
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
