package ipc

import (
	"slices"
	"time"
)

// Names in Status.Histograms.
const (
	HistogramPause   = "pause"   // how long the guest was paused for a checkpoint
	HistogramLatency = "latency" // how long an epoch's first output was held
)

// histogramBounds are the upper bounds of a Histogram's buckets. Processes of other versions use the same ones, so
// different bounds need a new name in Status.
var histogramBounds = [...]time.Duration{
	50 * time.Microsecond, 100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond, time.Second, 2500 * time.Millisecond,
}

// HistogramBounds returns the upper bounds of the buckets, in ascending order. One more bucket holds all larger values.
func HistogramBounds() []time.Duration { return slices.Clone(histogramBounds[:]) }

// Histogram counts durations. Its counts never decrease.
type Histogram struct {
	Counts [len(histogramBounds) + 1]uint64 `json:"counts"` // per bucket, not cumulative
	SumUs  float64                          `json:"sum_us"`
}

// Add records d.
func (h *Histogram) Add(d time.Duration) {
	i := 0
	for i < len(histogramBounds) && d > histogramBounds[i] {
		i++
	}
	h.Counts[i]++
	h.SumUs += float64(d) / float64(time.Microsecond)
}

// Total returns the number of recorded durations.
func (h Histogram) Total() (n uint64) {
	for _, c := range h.Counts {
		n += c
	}
	return n
}
