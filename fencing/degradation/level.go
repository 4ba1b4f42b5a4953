// Package degradation finds the part that slows a guest down: a host's CPU or storage, or the replication link. It
// compares each with its own past, and decides whether the guest would be better off on its replica.
//
// It is pure. Callers supply the time, and sample each part several times a second. Tolerances scale with the silence
// timeout, which operators raise on slow hardware.
package degradation

import (
	"math"
	"time"
)

const (
	// window is the time constant of a Level.
	window = 4 * time.Second
	// A part is degraded once it has been late for highPercent of the time for alarmAfter, and until that falls below
	// lowPercent.
	highPercent, lowPercent = 50, 20
	alarmAfter              = 3 * time.Second
	// moveAfter is longer than a single stall keeps a Level high.
	moveAfter = 10 * time.Second
)

// Level is the recent share of time in which a part was late.
type Level struct {
	share    float64
	high     time.Duration // how long it has been at least highPercent
	degraded bool
}

// Add takes a sample that stands for a period. One sample counts for at most a second.
func (l *Level) Add(period time.Duration, late bool) {
	period = min(period, time.Second)
	keep := math.Exp(-float64(period) / float64(window))
	if l.share *= keep; late {
		l.share += 1 - keep
	}
	if l.high += period; l.Percent() < highPercent {
		l.high = 0
	}
	l.degraded = l.high >= alarmAfter || l.degraded && l.Percent() >= lowPercent
}

// Percent returns the share, from 0 to 100.
func (l Level) Percent() uint8 { return uint8(100 * l.share) }

// Degraded reports whether the part should raise an alarm.
func (l Level) Degraded() bool { return l.degraded }

func (l Level) persists() bool { return l.high >= moveAfter }

const (
	// slowFactor is how many times its usual latency an operation may take.
	slowFactor = 3
	// A baseline is the mean of its first warmUp samples, and then follows changes within about adaptTime.
	warmUp    = 8
	adaptTime = time.Minute
)

// baseline is the usual latency of an operation. It ignores late samples, so that a fault never becomes normal.
type baseline struct {
	usual, updated time.Duration
	samples        int
}

func (b *baseline) add(now, took time.Duration, late bool) {
	switch {
	case b.samples < warmUp:
		b.samples++
		b.usual += (took - b.usual) / time.Duration(b.samples)
	case !late:
		b.usual += time.Duration(float64(took-b.usual) * float64(min(now-b.updated, time.Second)) / float64(adaptTime))
	}
	b.updated = now
}

// limit returns the longest normal latency. It is generous until the baseline is known.
func (b *baseline) limit() time.Duration {
	if b.samples < warmUp {
		return 100 * time.Millisecond
	}
	return slowFactor * b.usual
}
