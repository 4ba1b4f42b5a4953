package precopy

import (
	"testing"
	"time"
)

// A model of 256 GiB, which the guest rewrites at a multiple of the link's speed.
func TestRoundsConverge(t *testing.T) {
	const pages = 256 << 18
	for _, c := range []struct {
		speed, traffic float64
		throttled      bool
	}{{0, 1, false}, {0.1, 1.2, false}, {0.49, 2, false}, {0.9, 2.5, true}, {2, 3.5, true}, {30, 6, true}} {
		var r Rounds
		sent := 0
		for size := pages; size > r.Final && r.Done < 100; r.Next(sent, size, Limits{Budget: 16384, Link: 20480, Max: 20480}) {
			sent += size
			size = min(int(float64(size)*c.speed*(1-r.Throttle)), pages)
		}
		if traffic := float64(sent) / pages; traffic > c.traffic || r.Throttle > 0 != c.throttled {
			t.Errorf("at %v times the link: %.2f times the memory in %d rounds, throttle %.2f", c.speed, traffic, r.Done, r.Throttle)
		}
	}
}

func TestDiskWritesDoNotStarveTheCopy(t *testing.T) {
	var b Batches
	b.Sealed(true, 0)
	b.Output(time.Second)
	if rest := b.Acked(2*time.Second, time.Second, true, 0); rest == 0 || b.Due(2*time.Second, false) {
		t.Fatal("no rest after a reply has waited")
	}
	if b.Sealed(false, 12<<20); !b.Due(2*time.Second, false) || b.Pages() != 2048 {
		t.Errorf("after 12 MiB of disk writes: due %t, %d pages", b.Due(2*time.Second, false), b.Pages())
	}
}
