package inventory

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

func TestCompare(t *testing.T) {
	const ms = int64(time.Millisecond)
	c := compare(Reading{Wall: 1000 * ms, Raw: 50 * ms}, Reading{Wall: 1004 * ms, Raw: 54 * ms}, Reading{Wall: 1502 * ms, Raw: 9 * ms})
	if want := (hostinfo.Clock{AheadMs: 500, WithinMs: 2, HereNs: 52 * ms, ThereNs: 9 * ms}); c != want {
		t.Errorf("%+v, want %+v", c, want)
	}
	// A second later here, and 300 µs more there.
	later := hostinfo.Clock{WithinMs: 0.01, HereNs: c.HereNs + 1000*ms, ThereNs: c.ThereNs + 1000*ms + 300_000}
	first := c
	first.WithinMs = 0.04
	if ppm, within := RatePPM(&first, &later); math.Abs(ppm-300) > 0.01 || math.Abs(within-50) > 0.01 {
		t.Errorf("%v ppm within %v, want 300 within 50", ppm, within)
	}
	if ppm, within := RatePPM(&c, &c); ppm != 0 || within < 1e6 {
		t.Errorf("from a single instant: %v ppm within %v", ppm, within)
	}
}

func TestCompareAsks(t *testing.T) {
	asked := 0
	c, err := Compare(t.Context(), func(context.Context) (Reading, error) {
		asked++
		r, err := Read()
		r.Wall += int64(time.Hour)
		return r, err
	})
	if err != nil || math.Abs(c.AheadMs-3_600_000) > c.WithinMs+1 || asked != readings {
		t.Errorf("%+v after %d questions, %v", c, asked, err)
	}
	gone := errors.New("gone")
	if _, err := Compare(t.Context(), func(context.Context) (Reading, error) { return Reading{}, gone }); !errors.Is(err, gone) {
		t.Errorf("%v", err)
	}
}
