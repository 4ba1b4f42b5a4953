package epochs

import (
	"testing"
	"time"
)

// How long replies wait for others, where an epoch takes a millisecond.
func TestGatheringEnds(t *testing.T) {
	const us = time.Microsecond
	for _, test := range []struct {
		name         string
		oneProcessor bool
		link         time.Duration
		every, until time.Duration // the guest replies
		ends         time.Duration
	}{
		{"nobody asks again", true, 0, 100 * us, 0, 1000 * us},
		{"a few ask at once, and the others wait for their locks", true, 0, 100 * us, 300 * us, 1000 * us},
		{"the guest serves many, one after the other", true, 0, 100 * us, 2500 * us, 3000 * us},
		{"clients ask at leisure", true, 0, 1200 * us, time.Second, 1000 * us},
		{"new clients come without end", true, 0, 100 * us, time.Second, 4000 * us},
		{"the same with several processors, over a long link", false, 8000 * us, 100 * us, time.Second, 1000 * us},
	} {
		t.Run(test.name, func(t *testing.T) {
			p := New(limits, 0)
			p.OneProcessor = test.oneProcessor
			for range tripsLately {
				p.Acknowledged(0, test.link)
			}
			p.delay = 1000 * us
			now, next := time.Duration(0), test.every
			for more := p.Gather(now); more > 0; more = p.GatherOn(now) {
				if !p.Gathering() {
					t.Fatalf("after %v it is over, and asks for %v more", now, more)
				}
				for now += more; next <= min(now, test.until); next += test.every {
					p.Emitted(AtOnce, next)
				}
			}
			if now != test.ends || p.Gathering() {
				t.Errorf("it ends after %v, want %v; gathering: %v", now, test.ends, p.Gathering())
			}
		})
	}
}
