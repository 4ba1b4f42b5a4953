package fencing

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const ms = time.Millisecond

func TestSilence(t *testing.T) {
	s := NewSilence()
	if s.Check(1000 * ms) {
		t.Error("fired without being armed")
	}
	s.Arm(1000*ms, 100*ms, 0)
	for now := 1000 * ms; now <= 1100*ms; now += 20 * ms {
		if s.Check(now) {
			t.Fatalf("fired after %v", now-1000*ms)
		}
	}
	s.Reset(1090 * ms)
	for now := 1110 * ms; now <= 1190*ms; now += 20 * ms {
		if s.Check(now) {
			t.Fatalf("fired %v after a sign of life", now-1090*ms)
		}
	}
	if !s.Check(1191 * ms) {
		t.Error("did not fire")
	}
	if s.Check(1192 * ms) {
		t.Error("fired twice")
	}
}

func TestSilenceGivesTimeForTheFirstContact(t *testing.T) {
	s := NewSilence()
	s.Arm(0, 100*ms, 400*ms)
	for now := 20 * ms; now <= 500*ms; now += 20 * ms {
		if s.Check(now) {
			t.Fatalf("fired after %v", now)
		}
	}
	if !s.Check(501 * ms) {
		t.Error("did not fire")
	}
	s.Arm(1000*ms, 100*ms, 400*ms)
	s.Reset(1010 * ms) // the grace is for the first contact only
	for now := 1020 * ms; now <= 1110*ms; now += 30 * ms {
		if s.Check(now) {
			t.Fatalf("fired after %v", now)
		}
	}
	if !s.Check(1111 * ms) {
		t.Error("did not fire after the first contact")
	}
}

// A process that stalled finds its peer's messages unread. It must not take that for silence.
func TestSilenceAfterAnOwnGap(t *testing.T) {
	s := NewSilence()
	s.Arm(0, 100*ms, 0)
	s.Check(20 * ms)
	if s.Check(10_000 * ms) {
		t.Fatal("fired right after an own gap")
	}
	s.Check(10_050 * ms)
	if !s.Check(10_101 * ms) {
		t.Error("did not fire later")
	}
}

func TestGateClosesAfterAGap(t *testing.T) {
	var now atomic.Int64
	var reported []time.Duration
	g := NewGate(100*ms, func() time.Duration { return time.Duration(now.Load()) }, func(d time.Duration) { reported = append(reported, d) })
	now.Add(int64(100 * ms))
	if !g.Pass() {
		t.Fatal("closed without a gap")
	}
	now.Add(int64(101 * ms))
	if g.Pass() {
		t.Fatal("open after a gap")
	}
	before := g.Gaps()
	now.Add(int64(time.Second))
	g.Beat()
	g.Reopen(before)
	if g.Pass() {
		t.Fatal("opened by an answer to a question that is older than the newest gap")
	}
	g.Reopen(g.Gaps())
	if !g.Pass() {
		t.Fatal("not opened")
	}
	if len(reported) != 2 || reported[0] != 101*ms || reported[1] != time.Second {
		t.Errorf("reported %v", reported)
	}
}

// No thread passes after a gap, whichever resumes first.
func TestGateWithManyThreads(t *testing.T) {
	var now atomic.Int64
	g := NewGate(100*ms, func() time.Duration { return time.Duration(now.Load()) }, nil)
	for range 200 {
		now.Add(int64(time.Second))
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				if g.Pass() {
					t.Error("passed after a gap")
				}
			})
		}
		wg.Wait()
		g.Reopen(g.Gaps())
	}
}

func TestBootGoesForward(t *testing.T) {
	if a, b := Boot(), Boot(); a <= 0 || b < a {
		t.Errorf("%v, then %v", a, b)
	}
}

// What a process does at the same interval falls together, whenever it began.
func TestTicksFallTogether(t *testing.T) {
	const interval = 28 * ms
	at := func(now time.Duration, host string) time.Duration {
		return now + untilTick(func() time.Duration { return now }, interval, host)
	}
	first := at(1000*ms, "a")
	for now := 1000 * ms; now <= first-interval/8; now += ms {
		if next := at(now, "a"); next != first {
			t.Fatalf("from %v on the next tick is at %v, not at %v", now, next, first)
		}
	}
	for _, off := range []time.Duration{-ms, 0, ms, interval - interval/8} { // a timer that is early, or late
		if next := at(first+off, "a"); next != first+interval {
			t.Errorf("%v after a tick the next one is %v after it", off, next-first)
		}
	}
	if next := at(first+interval-ms, "a"); next != first+2*interval {
		t.Errorf("a very late tick is followed by one at %v", next-first)
	}
	if slow := RoundToHeartbeats(250*ms, interval); slow != 252*ms || RoundToHeartbeats(ms, interval) != ms {
		t.Errorf("250 ms in whole heartbeats are %v", slow)
	} else if next := 1000*ms + untilTick(func() time.Duration { return 1000 * ms }, slow, "a"); (next-first)%interval != 0 {
		t.Errorf("a slower ticker ticks %v beside the others", (next-first)%interval)
	}
	if at(1000*ms, "b") == first {
		t.Error("two processes have the same ticks")
	}
}

func TestSilenceKnowsWhenItIsOver(t *testing.T) {
	s := NewSilence()
	if left := s.Remaining(5 * ms); left != 0 {
		t.Errorf("%v left without being armed", left)
	}
	s.Arm(0, 100*ms, 50*ms)
	if left := s.Remaining(10 * ms); left != 140*ms {
		t.Errorf("%v left for the first contact", left)
	}
	s.Reset(20 * ms)
	s.Check(60 * ms)
	if left := s.Remaining(80 * ms); left != 40*ms {
		t.Errorf("%v left", left)
	}
	if s.Check(120*ms) || !s.Check(120*ms+1) {
		t.Error("it expires at a different time than reported")
	}
}
