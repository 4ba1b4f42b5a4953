package multipath

import (
	"math/rand/v2"
	"testing"
	"time"
)

const (
	ms      = time.Millisecond
	silence = 100 * ms
)

// The first good link is taken; a stream leaves its link when the peer speaks elsewhere, and not when it is silent
// everywhere.
func TestLeave(t *testing.T) {
	s := New(2, silence)
	now := time.Hour
	s.Received(0, now, ms)
	s.Received(1, now, ms)
	if i := s.Pick(now); i != 0 {
		t.Fatalf("takes link %d", i)
	}
	s.Use(0)
	if s.AliveElsewhere(now+10*ms, now) {
		t.Error("leaves a link on which it has just received")
	}
	now += 60 * ms
	if s.AliveElsewhere(now, now-60*ms) {
		t.Error("leaves a link though the peer is silent everywhere")
	}
	s.Received(1, now, ms)
	if !s.AliveElsewhere(now, now-60*ms) {
		t.Error("stays on a link that is silent while the other speaks")
	}
	s.Failed(0, now, "silent")
	if i := s.Pick(now); i != 1 {
		t.Errorf("takes link %d", i)
	}
	if l := s.State(0, now); l.Condition != Down || l.Why != "silent" || !l.Used {
		t.Errorf("%+v", l)
	}
}

// Where nothing is known each link has its turn.
func TestTurns(t *testing.T) {
	s := New(3, silence)
	for want := range 7 {
		if i := s.Pick(time.Hour); i != want%3 {
			t.Errorf("takes link %d as number %d", i, want)
		}
	}
}

// A link on which full packets vanish is the last choice, and is one all the same.
func TestNarrow(t *testing.T) {
	s := New(2, silence)
	now := time.Hour
	s.MarkNarrow(0, now)
	s.Received(0, now, ms)
	if i := s.Pick(now); i != 0 || !s.Small(0, now) || s.State(0, now).Condition != Narrow {
		t.Errorf("link %d, %+v", i, s.State(0, now))
	}
	s.Received(1, now, ms)
	if i := s.Pick(now); i != 1 {
		t.Errorf("takes link %d", i)
	}
	if now += narrowDuration; s.Small(0, now) {
		t.Error("full packets are never tried again")
	}
}

// run lets a link be good for a while.
func run(s *Set, now *time.Duration, d time.Duration, links ...int) {
	for end := *now + d; *now < end; *now += 25 * ms {
		for _, i := range links {
			s.Received(i, *now, ms)
		}
	}
}

// The stream goes back to the operator's first choice, later each time that it fails.
func TestBack(t *testing.T) {
	s := New(2, silence)
	now := time.Hour
	run(s, &now, time.Second, 0, 1)
	s.Use(0)
	last := time.Duration(0)
	for range 12 {
		run(s, &now, time.Second, 1)
		s.Use(1)
		from := now
		for !s.ShouldReturn(now) {
			if now-from > maxHoldDown+time.Second {
				t.Fatal("never goes back")
			}
			run(s, &now, 25*ms, 0, 1)
		}
		took := now - from
		if took < minHoldDown || took < last-50*ms {
			t.Errorf("back after %v, the time before after %v", took, last)
		}
		last = took
		s.Use(0)
	}
	if last < maxHoldDown {
		t.Errorf("a link that has failed 12 times is trusted after %v", last)
	}
}

// A link's failure is news at once, its return once it has lasted.
func TestNews(t *testing.T) {
	s := New(2, silence)
	now := time.Hour
	reported := func() (out []Condition) {
		for i := range 2 {
			if l, news := s.Changed(i, now); news {
				out = append(out, l.Condition)
			}
		}
		return out
	}
	if got := reported(); got != nil {
		t.Errorf("before anything was tried: %v", got)
	}
	run(s, &now, time.Second, 0, 1)
	if got := reported(); got != nil {
		t.Errorf("all is well: %v", got)
	}
	s.Failed(0, now, "the peer has exited")
	s.Failed(1, now, "the peer has exited")
	now += 5 * time.Second
	if got := reported(); got != nil {
		t.Errorf("the peer is gone, and its links are reported as: %v", got)
	}
	run(s, &now, minHoldDown, 0, 1)
	for i := range 5 { // it comes and goes
		s.Failed(1, now, "cut")
		run(s, &now, 2*time.Second, 0)
		if got := reported(); i == 0 != (len(got) == 1 && got[0] == Down) || len(got) > 1 {
			t.Errorf("%v", got)
		}
		run(s, &now, 2*time.Second, 0, 1)
		if got := reported(); got != nil {
			t.Errorf("back for two seconds: %v", got)
		}
	}
	run(s, &now, minHoldDown, 0, 1)
	if got := reported(); len(got) != 1 || got[0] != Good {
		t.Errorf("back for long: %v", got)
	}
}

// Whatever comes: a stream is never sent from a link that speaks to one that is silent, and a good link is found
// where there is one.
func TestRandom(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 200 {
		n := 1 + rng.IntN(4)
		s := New(n, silence)
		up, received, shun := make([]bool, n), make([]time.Duration, n), make([]time.Duration, n)
		now, moves := time.Hour, 0
		for range 2000 {
			now += time.Duration(rng.IntN(30)) * ms
			for i := range n {
				switch {
				case rng.IntN(100) == 0:
					up[i] = !up[i]
				case up[i]:
					s.Received(i, now, ms)
					if n == 1 || now >= shun[i] {
						received[i] = now
					}
				case rng.IntN(20) == 0:
					s.Failed(i, now, "cut")
					received[i], shun[i] = 0, now+ignoreSilences*silence
				}
			}
			good := func(i int) bool { return received[i] != 0 && now-received[i] <= silence }
			used := s.Used()
			if used >= 0 && !s.AliveElsewhere(now, received[used]) && !s.ShouldReturn(now) {
				continue
			}
			to := s.Pick(now)
			for i := range n {
				if good(i) && !good(to) {
					t.Fatalf("takes link %d, which is down, and %d is good", to, i)
				}
			}
			if used >= 0 && !good(to) {
				t.Fatalf("leaves link %d for %d, which is down", used, to)
			}
			s.Use(to)
			moves++
		}
		if n == 1 && moves != 1 {
			t.Errorf("%d moves with a single link", moves)
		}
	}
}
