package epochs

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// On a saturated link an epoch is as large as the one before it took long, so sizes repeat in a cycle.
func TestResyncEndsWhenEpochSizesOscillate(t *testing.T) {
	const inFlight, limit = 3, 30
	for _, cycle := range [][]int{{4000, 500, 2400}, {4000, 1000}, {4000, 2000, 1000}, {4000, 0}, {4000}} {
		var a convergence
		complete := false
		for n := inFlight; n < limit && !complete; n++ {
			complete = a.captured(raftstate.Epoch(n-inFlight), &Capture{Number: raftstate.Epoch(n), Pages: cycle[n%len(cycle)], Sent: true})
		}
		if !complete {
			t.Errorf("epochs of %v pages: not protected after %d epochs", cycle, limit)
		}
	}
}
