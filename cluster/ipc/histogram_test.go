package ipc

import (
	"encoding/json"
	"testing"
	"time"
)

func TestHistogram(t *testing.T) {
	var h Histogram
	for _, d := range []time.Duration{0, 50 * time.Microsecond, 51 * time.Microsecond, 2 * time.Second, time.Hour} {
		h.Add(d)
	}
	last := len(h.Counts) - 1
	if h.Counts[0] != 2 || h.Counts[1] != 1 || h.Counts[last-1] != 1 || h.Counts[last] != 1 || h.Total() != 5 {
		t.Errorf("%+v", h)
	}
	if want := 3602e6 + 101; h.SumUs != want {
		t.Errorf("the sum is %v, want %v", h.SumUs, want)
	}
}

// A process of another version may count in fewer buckets, or in more.
func TestHistogramOfAnotherVersion(t *testing.T) {
	for _, text := range []string{`{"counts":[1,2],"sum_us":9}`, `{"counts":[1,2,0,0,0,0,0,0,0,0,0,0,0,0,0,0,7,8],"sum_us":9}`} {
		var h Histogram
		if err := json.Unmarshal([]byte(text), &h); err != nil || h.Counts[1] != 2 || h.Total() != 3 || h.SumUs != 9 {
			t.Errorf("%s: %+v, %v", text, h, err)
		}
	}
}
