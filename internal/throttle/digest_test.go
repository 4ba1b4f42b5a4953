package throttle

import (
	"fmt"
	"testing"
	"time"
)

// However many keys there are, each event is reported or counted, and memory is bounded.
func TestDigestLeavesNothingOut(t *testing.T) {
	d := NewDigest[int](New(0.1, 2, 100), New(1, 50, 1))
	now, reported, counted := start, 0, 0
	due := func(end bool) {
		for _, l := range d.Due(now, end) {
			reported++
			counted += l.Count - 1
		}
	}
	const events = 20000
	for i := range events {
		now = now.Add(10 * time.Millisecond)
		key := "busy"
		if i%2 == 0 {
			key = fmt.Sprint(i)
		}
		if before, report := d.Add(key, i, now); report {
			reported++
			counted += before
		}
		if i%1000 == 0 {
			due(false)
		}
		if len(d.suppressed) > maxSuppressedKeys+1 {
			t.Fatalf("%d keys are kept", len(d.suppressed))
		}
	}
	if most := 50 + int(now.Sub(start).Seconds()) + 1; reported > most {
		t.Errorf("%d are reported individually, want at most %d", reported, most)
	}
	due(true)
	if reported+counted != events || len(d.suppressed) != 0 {
		t.Errorf("%d reported and %d counted of %d", reported, counted, events)
	}
}

func TestDigestHasALimitForEach(t *testing.T) {
	d := NewDigest[string](New(0.1, 2, 100), nil)
	for range 10 {
		d.Add("stranger", "x", start)
	}
	if before, report := d.Add("jane", "y", start); !report || before != 0 {
		t.Errorf("another one's event: %v after %d", report, before)
	}
	if due := d.Due(start, false); len(due) != 0 {
		t.Errorf("at once: %v", due)
	}
	d.Skip("stranger", "z")
	due := d.Due(start.Add(10*time.Second), false)
	if len(due) != 1 || due[0] != (Suppressed[string]{Newest: "z", Count: 9}) {
		t.Errorf("later: %v", due)
	}
}
