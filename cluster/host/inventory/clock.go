package inventory

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// Reading is what a host's clocks say at a moment, in nanoseconds.
type Reading struct {
	Wall int64 `json:"wall"`
	// Raw is of CLOCK_MONOTONIC_RAW, which nobody corrects: guests measure time by the same counter.
	Raw int64 `json:"raw"`
}

// Read reads this host's clocks.
func Read() (r Reading, err error) {
	var wall, raw unix.Timespec
	if err = unix.ClockGettime(unix.CLOCK_REALTIME, &wall); err == nil {
		err = unix.ClockGettime(unix.CLOCK_MONOTONIC_RAW, &raw)
	}
	if err != nil {
		return r, fmt.Errorf("read the clock: %w", err)
	}
	return Reading{Wall: wall.Nano(), Raw: raw.Nano()}, nil
}

const readings = 20

// Compare has another host read its clocks, several times, and goes by the answer that took the least time.
func Compare(ctx context.Context, ask func(context.Context) (Reading, error)) (*hostinfo.Clock, error) {
	var best *hostinfo.Clock
	for range readings {
		before, err := Read()
		if err != nil {
			return nil, err
		}
		there, err := ask(ctx)
		if err != nil {
			return nil, err
		}
		after, err := Read()
		if err != nil {
			return nil, err
		}
		if c := compare(before, after, there); best == nil || c.WithinMs < best.WithinMs {
			best = &c
		}
	}
	return best, nil
}

// compare takes the other's reading for one of the moment in the middle between the question and its answer.
func compare(before, after, there Reading) hostinfo.Clock {
	half := (after.Raw - before.Raw) / 2
	ms := func(ns int64) float64 { return float64(ns) / float64(time.Millisecond) }
	return hostinfo.Clock{
		AheadMs: ms(there.Wall - before.Wall - half), WithinMs: ms(half), HereNs: before.Raw + half, ThereNs: there.Raw,
	}
}

// RatePPM is by how much the other's clock is faster, in parts of a million, and by how much that may be wrong.
func RatePPM(first, last *hostinfo.Clock) (ppm, within float64) {
	here, there := float64(last.HereNs-first.HereNs), float64(last.ThereNs-first.ThereNs)
	if here <= 0 {
		return 0, 1e6
	}
	return (there - here) / here * 1e6, (first.WithinMs + last.WithinMs) * float64(time.Millisecond) / here * 1e6
}

func synchronized() bool {
	var t unix.Timex
	_, err := unix.Adjtimex(&t)
	return err == nil && t.Status&unix.STA_UNSYNC == 0
}
