package lockstep

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/vmm/platform"
)

func TestRollingSummary(t *testing.T) {
	var c counters
	for i := range 3 * samples {
		c.add(phaseAck, time.Duration(i%samples)*time.Microsecond)
	}
	stale := c.stale()
	if s := summary(stale[phaseAck]); s.Samples != samples || s.P50 < 500 || s.P50 > 520 || s.Max != samples-1 {
		t.Errorf("%+v", s)
	}
	// A few more are not worth the sorting.
	for i := range samples/staleDivisor + 1 {
		if again := c.stale(); again[phaseAck] != nil {
			t.Fatalf("sorted again after %d", i)
		}
		c.add(phaseAck, time.Second)
	}
	if again := c.stale(); again[phaseAck] == nil {
		t.Error("never sorted again")
	}
}

func TestSummaryIsThatOfSortedSamples(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for n := 1; n <= samples; n++ {
		s, different := make([]time.Duration, n), 1+random.IntN(2*n)
		for i := range s {
			s[i] = time.Duration(random.IntN(different)) * time.Microsecond
		}
		sorted := slices.Sorted(slices.Values(s))
		at := func(q float64) float64 { return float64(sorted[int(q*float64(n-1))].Microseconds()) }
		if got := summary(s); got.P50 != at(0.5) || got.P90 != at(0.9) || got.P99 != at(0.99) || got.Max != at(1) {
			t.Fatalf("%+v of %v", got, sorted)
		}
	}
}

func TestAnnouncement(t *testing.T) {
	f := announcement([]byte{2, 0, 0, 0, 0, 1})
	if !bytes.Equal(f[:platform.FrameHeaderBytes], make([]byte, platform.FrameHeaderBytes)) {
		t.Errorf("no plain frame: % x", f)
	}
	if f = f[platform.FrameHeaderBytes:]; len(f) != 60 || f[12] != 0x80 || f[13] != 0x35 || f[6] != 2 || f[11] != 1 {
		t.Errorf("% x", f)
	}
}

// Announcements begin at once and close together, get rare while no replica comes, never cease before, and begin anew where something has changed.
func TestAnnouncementsGetRare(t *testing.T) {
	const beat = 25 * time.Millisecond
	now := time.Hour
	var a announceSchedule
	rounds := func(d time.Duration, replica bool) (n int, longest time.Duration) {
		last := now
		for end := now + d; now < end; now += beat {
			if a.due(now, beat, replica) {
				n++
				longest = max(longest, now-last)
				last = now
			}
		}
		return n, max(longest, now-last)
	}
	if n, _ := rounds(time.Minute, false); n != 0 {
		t.Errorf("%d rounds although none was requested", n)
	}
	a = announceSchedule{on: true}
	if n, longest := rounds(time.Second, false); n != announceFastRounds || longest != announceTicks*beat {
		t.Errorf("%d rounds in the first second, the longest pause is %v", n, longest)
	}
	if n, longest := rounds(time.Hour, false); n < 60 || n > 75 || longest != maxAnnounceInterval {
		t.Errorf("%d rounds in an hour, the longest pause is %v", n, longest)
	}
	if n, _ := rounds(time.Hour, true); n != 0 {
		t.Errorf("%d rounds although the loser is a replica", n)
	}
	a = announceSchedule{on: true}
	if n, _ := rounds(time.Hour, true); n != minAnnounceRounds {
		t.Errorf("%d rounds beside a replica", n)
	}
}
