package lockstep

import (
	"testing"
	"testing/synctest"
	"time"
)

// The replica of an isolated primary may have taken over, so only a decision of the cluster lets announcements continue.
func TestIsolatedPrimaryAnnouncesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.protect()
		b.e.Announce()
		b.h.setSilent(true)
		b.r.get(func() { b.r.mute, b.r.gone = true, true })
		b.untilMode("deciding")
		before := len(b.m.left())
		time.Sleep(time.Minute) // on the fake clock
		if n := len(b.m.left()); before == 0 || n != before {
			t.Errorf("%d announcements before the isolation, and %d during it", before, n-before)
		}
		b.h.setSilent(false)
		b.until("an announcement", func() bool { return len(b.m.left()) > before })
		b.close()
	})
}
