package fencing

import (
	"math/rand/v2"
	"testing"
	"time"
)

func TestSteady(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		changes []time.Duration // it is there at 0, and changes at each
		at      time.Duration
		want    Standing
	}{
		"from the beginning":            {nil, 0, Works},
		"just gone":                     {[]time.Duration{100 * s}, 104 * s, Unsteady},
		"gone":                          {[]time.Duration{100 * s}, 105 * s, Lost},
		"just back":                     {[]time.Duration{100 * s, 120 * s}, 129 * s, Unsteady},
		"back":                          {[]time.Duration{100 * s, 120 * s}, 130 * s, Works},
		"back for the second time":      {[]time.Duration{100 * s, 120 * s, 131 * s, 132 * s}, 151 * s, Unsteady},
		"and stays":                     {[]time.Duration{100 * s, 120 * s, 131 * s, 132 * s}, 152 * s, Works},
		"a blink takes the trust, too":  {[]time.Duration{100 * s, 101 * s}, 105 * s, Unsteady},
		"the first time in a long time": {[]time.Duration{100 * s, 120 * s, 131 * s, 132 * s, 8000 * s, 8001 * s}, 8011 * s, Works},
		"and in a shorter one":          {[]time.Duration{100 * s, 120 * s, 131 * s, 132 * s, 7000 * s, 7001 * s}, 7011 * s, Unsteady},
	} {
		t.Run(name, func(t *testing.T) {
			v := NewDebouncer(5*s, 10*s, 300*s)
			if v.Standing(0) != Unknown {
				t.Error("it has a standing before the first sample")
			}
			there, changes := true, c.changes
			for now := time.Duration(0); now <= c.at; now += s {
				if len(changes) > 0 && now == changes[0] {
					there, changes = !there, changes[1:]
				}
				v.Observe(now, there)
			}
			if got := v.Standing(c.at); got != c.want {
				t.Errorf("%q, expected %q", got, c.want)
			}
		})
	}
}

// Whatever two cables do, a guest that moves from the lost one to the working one moves rarely, even if each fails as
// soon as it is relied on.
func TestSteadyBoundsMoves(t *testing.T) {
	const (
		timeout, least, most = 5 * time.Second, 10 * time.Second, time.Hour
		day                  = 24 * time.Hour
	)
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 1))
	for run := range 30 {
		cables := [2]*Debouncer{NewDebouncer(timeout, least, most), NewDebouncer(timeout, least, most)}
		var there [2]bool
		var changed, next [2]time.Duration
		worst := 1 + r.IntN(4000) // seconds that a cable stays as it is, at most
		at, moves := 0, 0
		for now := time.Duration(0); now < day; now += time.Second {
			for i, c := range cables {
				was := there[i]
				if run == 0 {
					there[i] = i != at || c.Standing(now) == Unknown
				} else if now >= next[i] {
					there[i] = !there[i]
					next[i] = now + time.Duration(1+r.IntN(worst))*time.Second
				}
				if there[i] != was {
					changed[i] = now
				}
				c.Observe(now, there[i])
				if v := c.Standing(now); v == Lost && (there[i] || now-changed[i] < timeout) || v == Works && !there[i] {
					t.Fatalf("seed %d: at %v it is %s; there: %v, since %v", seed, now, v, there[i], changed[i])
				}
			}
			if cables[at].Standing(now) == Lost && cables[1-at].Standing(now) == Works {
				at, moves = 1-at, moves+1
			}
		}
		// Each cable is trusted nine times while its time doubles up to an hour, and then once an hour.
		if limit := 2 * (9 + int(day/most)); moves > limit || run == 0 && moves < 20 {
			t.Errorf("seed %d, run %d: %d moves in a day; at most %d are right", seed, run, moves, limit)
		}
	}
}
