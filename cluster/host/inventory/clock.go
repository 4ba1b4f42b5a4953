package inventory

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// Reading is one sample of a host's clocks, in nanoseconds.
type Reading struct {
	Wall int64 `json:"wall"`
	// Raw is CLOCK_MONOTONIC_RAW, which is never adjusted. Guests measure time with the same counter.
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

// Compare reads another host's clocks several times, and uses the reading with the shortest round trip.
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

// compare assumes that the remote reading was taken halfway between request and response.
func compare(before, after, there Reading) hostinfo.Clock {
	half := (after.Raw - before.Raw) / 2
	ms := func(ns int64) float64 { return float64(ns) / float64(time.Millisecond) }
	return hostinfo.Clock{
		AheadMs: ms(there.Wall - before.Wall - half), WithinMs: ms(half), HereNs: before.Raw + half, ThereNs: there.Raw,
	}
}

// RatePPM returns how much faster the other host's clock runs, and the error bound, in parts per million.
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
