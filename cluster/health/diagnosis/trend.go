package diagnosis

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// Trend is the history of a file system's usage. It is stored as JSON.
type Trend struct {
	Bytes  []usage `json:"bytes"`
	Inodes []usage `json:"inodes,omitempty"`
}

// Update adds the current usage of f, and sets f.DaysLeft. now is Unix time in seconds.
func (t *Trend) Update(now int64, f *hostinfo.FileSystem) {
	t.Bytes = appendSample(t.Bytes, usage{now, f.TotalBytes - min(f.FreeBytes, f.TotalBytes)})
	left, ends := fullIn(t.Bytes, f.FreeBytes)
	if f.Inodes > 0 { // other file systems allocate inodes dynamically
		t.Inodes = appendSample(t.Inodes, usage{now, f.Inodes - min(f.FreeInodes, f.Inodes)})
		if soon, ok := fullIn(t.Inodes, f.FreeInodes); ok && (!ends || soon < left) {
			left, ends = soon, true
		}
	}
	if ends {
		days := left.Hours() / 24
		f.DaysLeft = &days
	}
}

// usage is one sample of the amount in use.
type usage struct {
	At   int64  `json:"at"` // Unix time in seconds
	Used uint64 `json:"used"`
}

const (
	historyInterval = 10 * time.Minute
	historyFine     = 24 * time.Hour // older samples are kept by the hour
	historyKept     = 15 * 24 * time.Hour

	// slots is the number of parts into which a window is split. Most of them must show growth.
	slots = 6
	// horizon is how far a window can forecast, as a multiple of its length.
	horizon = 7
)

// windows are the periods of history on which forecasts are based: the shortest predicts about a day, the longest
// weeks.
var windows = []time.Duration{6 * time.Hour, 24 * time.Hour, 3 * 24 * time.Hour, 7 * 24 * time.Hour, 14 * 24 * time.Hour}

// appendSample adds a sample. It keeps the maximum of every ten minutes, and later of every hour.
func appendSample(h []usage, now usage) []usage {
	if n := len(h); n > 0 && h[n-1].At > now.At {
		h = nil // the clock was set back
	}
	out := h[:0]
	for _, u := range append(h, now) {
		age := time.Duration(now.At-u.At) * time.Second
		if age > historyKept {
			continue
		}
		step := int64(historyInterval / time.Second)
		if age > historyFine {
			step = 3600
		}
		if n := len(out); n > 0 && out[n-1].At/step == u.At/step {
			out[n-1].Used = max(out[n-1].Used, u.Used)
			continue
		}
		out = append(out, u)
	}
	return out
}

// fullIn forecasts the time until no space is left. ok is false if the history shows no such trend.
//
// Only a new high counts, so files that grow and are removed, as logs do, cause no trend. The rate is the median over
// the parts of a window, so one import, however large, causes none either.
func fullIn(h []usage, free uint64) (left time.Duration, ok bool) {
	h = sinceCleared(h)
	if len(h) == 0 {
		return 0, false
	}
	end := h[len(h)-1].At
	for _, w := range windows {
		part := int64(w/time.Second) / slots
		begin := end - slots*part
		if h[0].At > begin+part/2 {
			break // the history is too short
		}
		var high [slots + 1]uint64 // the maximum up to the end of each part
		for _, u := range h {
			i := 0
			if u.At > begin {
				i = int((u.At-begin-1)/part) + 1
			}
			high[i] = max(high[i], u.Used)
		}
		var grown []uint64
		for i := 1; i <= slots; i++ {
			high[i] = max(high[i], high[i-1])
			grown = append(grown, high[i]-high[i-1])
		}
		slices.Sort(grown)
		rate := grown[(slots-1)/2]
		if rate == 0 {
			continue
		}
		parts := float64(free) / float64(rate)
		if t := time.Duration(parts * float64(part) * float64(time.Second)); parts <= slots*horizon && (!ok || t < left) {
			left, ok = t, true
		}
	}
	return left, ok
}

// sinceCleared drops the history before a cleanup, unless such drops recur.
func sinceCleared(h []usage) []usage {
	var largest, second uint64 // the two largest drops
	at := 0
	for i := 1; i < len(h); i++ {
		if h[i].Used >= h[i-1].Used {
			continue
		}
		switch drop := h[i-1].Used - h[i].Used; {
		case drop > largest:
			largest, second, at = drop, largest, i
		case drop > second:
			second = drop
		}
	}
	if largest > 0 && second < largest/2 {
		return h[at:]
	}
	return h
}
