package diagnosis

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// Trend is the history of a file system's use. It is stored as JSON.
type Trend struct {
	Bytes  []usage `json:"bytes"`
	Inodes []usage `json:"inodes,omitempty"`
}

// Follow adds the present use of f, and sets when f will be full. now is in seconds since 1970.
func (t *Trend) Follow(now int64, f *hostinfo.FileSystem) {
	t.Bytes = remember(t.Bytes, usage{now, f.TotalBytes - min(f.FreeBytes, f.TotalBytes)})
	left, ends := fullIn(t.Bytes, f.FreeBytes)
	if f.Inodes > 0 { // other file systems make inodes as they need them
		t.Inodes = remember(t.Inodes, usage{now, f.Inodes - min(f.FreeInodes, f.Inodes)})
		if soon, ok := fullIn(t.Inodes, f.FreeInodes); ok && (!ends || soon < left) {
			left, ends = soon, true
		}
	}
	if ends {
		days := left.Hours() / 24
		f.DaysLeft = &days
	}
}

// usage is how much was in use at a time.
type usage struct {
	At   int64  `json:"at"` // Unix time in seconds
	Used uint64 `json:"used"`
}

const (
	historyEvery = 10 * time.Minute
	historyFine  = 24 * time.Hour // older ones are kept by the hour
	historyKept  = 15 * 24 * time.Hour

	// slots is in how many parts a window is looked at; most of them have to grow.
	slots = 6
	// reach is how many times its own length a window can look ahead.
	reach = 7
)

// windows are the stretches of the past from which the future is told: a short one tells of a day, the longest of weeks.
var windows = []time.Duration{6 * time.Hour, 24 * time.Hour, 3 * 24 * time.Hour, 7 * 24 * time.Hour, 14 * 24 * time.Hour}

// remember adds what is taken now. Of each ten minutes, later of each hour, the most is kept.
func remember(h []usage, now usage) []usage {
	if n := len(h); n > 0 && h[n-1].At > now.At {
		h = nil // somebody has set the clock back
	}
	out := h[:0]
	for _, u := range append(h, now) {
		age := time.Duration(now.At-u.At) * time.Second
		if age > historyKept {
			continue
		}
		step := int64(historyEvery / time.Second)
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

// fullIn tells when nothing is left if things go on as they have; false: they don't lead there, as far as anybody knows.
//
// Only a new high counts, so that files which grow and are removed, as logs do, fill nothing. The rate is the median
// over the parts of a window, so that one import, however large, is no trend.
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
			break // the past is not that long
		}
		var high [slots + 1]uint64 // until the end of each part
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
		if t := time.Duration(parts * float64(part) * float64(time.Second)); parts <= slots*reach && (!ok || t < left) {
			left, ok = t, true
		}
	}
	return left, ok
}

// sinceCleared leaves out what was before somebody made room, unless that happens again and again.
func sinceCleared(h []usage) []usage {
	var most, second uint64 // drops
	at := 0
	for i := 1; i < len(h); i++ {
		if h[i].Used >= h[i-1].Used {
			continue
		}
		switch drop := h[i-1].Used - h[i].Used; {
		case drop > most:
			most, second, at = drop, most, i
		case drop > second:
			second = drop
		}
	}
	if most > 0 && second < most/2 {
		return h[at:]
	}
	return h
}
