package supervisor

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// A guest waits for others that can't start, and not for ever. The next time it waits anew.
func TestTimeoutForOtherGuests(t *testing.T) {
	var q queue
	a := raftstate.Assignment{Guest: "app", Created: 7, PrimaryTerm: 3}
	now := time.Now()
	is := func(after time.Duration, missing bool, left time.Duration, over bool) {
		t.Helper()
		if l, o := q.remainingWait(a, missing, now.Add(after)); l != left || o != over {
			t.Errorf("after %v: %v left, over %v; want %v, %v", after, l, o, left, over)
		}
	}
	is(0, true, StartTimeout, false)
	is(time.Minute, true, StartTimeout-time.Minute, false)
	is(2*time.Minute, false, 0, false) // they are up
	is(3*time.Minute, true, StartTimeout, false)
	is(13*time.Minute, true, 0, true)
	is(14*time.Minute, true, -time.Minute, false) // that is reported once
	a.PrimaryTerm = 4
	is(15*time.Minute, true, StartTimeout, false)
	q.setWaiting("app", waiting{created: 7, term: 4, since: now, logged: true}) // an operator has requested this very guest
	is(15*time.Minute, true, -5*time.Minute, false)
}
