package ipc

import (
	"slices"
	"time"
)

// Names in Status.Histograms.
const (
	HistogramPause   = "pause"   // how long the guest stood still for an epoch
	HistogramLatency = "latency" // how long the output waited that an epoch held first
)

// histogramBounds are the upper ends of a Histogram's buckets. Processes of other versions count by the same ones: whoever wants others
// has to give them a name of their own in Status.
var histogramBounds = [...]time.Duration{
	50 * time.Microsecond, 100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond, time.Second, 2500 * time.Millisecond,
}

// HistogramBounds are the upper ends of the buckets of all Histograms, ascending. What is more than the last is in one bucket more.
func HistogramBounds() []time.Duration { return slices.Clone(histogramBounds[:]) }

// Histogram counts durations. It only grows.
type Histogram struct {
	Counts [len(histogramBounds) + 1]uint64 `json:"counts"` // in each bucket, without those below it
	SumUs  float64                          `json:"sum_us"`
}

// Add counts one more.
func (h *Histogram) Add(d time.Duration) {
	i := 0
	for i < len(histogramBounds) && d > histogramBounds[i] {
		i++
	}
	h.Counts[i]++
	h.SumUs += float64(d) / float64(time.Microsecond)
}

// Total is how many it has counted.
func (h Histogram) Total() (n uint64) {
	for _, c := range h.Counts {
		n += c
	}
	return n
}
