package diagnosis

import (
	"math/rand/v2"
	"testing"
	"time"
)

func TestFullIn(t *testing.T) {
	const gb = 1 << 30
	const day = 24 * time.Hour
	random := rand.New(rand.NewPCG(1, 2))
	noise := func(most uint64) uint64 { return random.Uint64N(most) }
	linear := func(perDay float64) func(time.Duration) uint64 {
		return func(at time.Duration) uint64 { return 100*gb + uint64(perDay*float64(at)/float64(day)) }
	}
	for _, c := range []struct {
		name     string
		past     time.Duration
		used     func(at time.Duration) uint64
		free     uint64
		from, to time.Duration // 0: no end is seen
	}{
		{"nothing happens", 10 * day, linear(0), gb, 0, 0},
		{"noise", 10 * day, func(time.Duration) uint64 { return 100*gb + noise(gb) }, 2 * gb, 0, 0},
		{"5 GB a day", 10 * day, linear(5 * gb), 50 * gb, 9 * day, 11 * day},
		{"the same with noise", 10 * day, func(at time.Duration) uint64 { return linear(5*gb)(at) + noise(gb) }, 50 * gb, 7 * day, 13 * day},
		{"5 GB a day with space for years", 10 * day, linear(5 * gb), 5000 * gb, 0, 0},
		{"5 GB an hour, since 7 hours", 7 * time.Hour, linear(120 * gb), 100 * gb, 19 * time.Hour, 21 * time.Hour},
		{"5 GB an hour, since 7 hours after quiet days", 10 * day, func(at time.Duration) uint64 { return 100*gb + uint64(max(0, at-10*day+7*time.Hour).Hours()*5*gb) }, 100 * gb, 19 * time.Hour, 21 * time.Hour},
		{"logs that are rotated every day", 10 * day, func(at time.Duration) uint64 { return 100*gb + uint64(float64(at%day)/float64(day)*4*gb) }, 3 * gb, 0, 0},
		{"logs that are rotated every day, on a disk that fills up", 14 * day, func(at time.Duration) uint64 {
			return linear(2*gb)(at) + uint64(float64(at%day)/float64(day)*4*gb)
		}, 20 * gb, 8 * day, 13 * day},
		{"an import of 40 GB, an hour ago", 10 * day, func(at time.Duration) uint64 {
			if at > 10*day-time.Hour {
				return 140 * gb
			}
			return 100 * gb
		}, 20 * gb, 0, 0},
		{"an import of 40 GB, 20 minutes after the start", 2 * day, func(at time.Duration) uint64 {
			if at > 20*time.Minute {
				return 140 * gb
			}
			return 100 * gb
		}, 20 * gb, 0, 0},
		{"an import of 40 GB that is under way", 10 * day, func(at time.Duration) uint64 { return 100*gb + uint64(max(0, at-10*day+time.Hour).Hours()*40*gb) }, 20 * gb, 0, 0},
		{"space was freed, and it fills up again", 12 * day, func(at time.Duration) uint64 {
			used := linear(20 * gb)(at)
			if at > 6*day {
				used -= 120 * gb
			}
			return used
		}, 100 * gb, 4 * day, 6 * day},
		{"a start a minute ago", time.Minute, linear(100 * gb), gb, 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			var h []usage
			for at := time.Duration(0); at <= c.past; at += time.Minute * 5 {
				h = appendSample(h, usage{At: 1_700_000_000 + int64(at/time.Second), Used: c.used(at)})
			}
			if len(h) > 600 {
				t.Errorf("%d figures are kept", len(h))
			}
			left, ok := fullIn(h, c.free)
			if ok != (c.to != 0) || left < c.from || left > c.to {
				t.Errorf("full in %v (%v), want %v to %v", left, ok, c.from, c.to)
			}
		})
	}
	if _, ok := fullIn(nil, 0); ok {
		t.Error("nothing is known, and an end is seen")
	}
	if h := appendSample([]usage{{At: 100, Used: 7}}, usage{At: 50, Used: 3}); len(h) != 1 || h[0].Used != 3 {
		t.Errorf("after the clock was set back: %v", h)
	}
}
