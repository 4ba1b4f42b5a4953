package lockstep

import (
	"testing"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// A stream goes on after the very epoch that the replica holds, or not at all.
func TestWhereAStreamGoesOn(t *testing.T) {
	acked, sent := checkpoint.Digest{1}, checkpoint.Digest{2}
	var f inFlight
	f.add(&epoch{Epoch: checkpoint.Epoch{Number: 8}, digest: sent})
	f.add(&epoch{Epoch: checkpoint.Epoch{Number: 9}}) // captured, and not sent yet
	whole := image{processID: processB, firstComplete: 5, last: 7, digest: acked}
	syncing := image{processID: processB, firstComplete: 8}
	for _, c := range []struct {
		what      string
		image     image
		processID raftstate.ProcessID
		last      raftstate.Epoch
		sum       checkpoint.Digest
		want      bool
	}{
		{"the newest acknowledged epoch", whole, processB, 7, acked, true},
		{"another one of that number", whole, processB, 7, sent, false},
		{"one whose acknowledgement was lost", whole, processB, 8, sent, true},
		{"another one of that number", whole, processB, 8, acked, false},
		{"one that was never sent", whole, processB, 9, checkpoint.Digest{}, false},
		{"one that was never captured", whole, processB, 10, sent, false},
		{"one whose successors are not kept any more", whole, processB, 6, acked, false},
		{"one from before the image was whole", whole, processB, 4, acked, false},
		{"another process", whole, processA, 7, acked, false},
		{"a new replica that has the first whole epoch", syncing, processB, 8, sent, true},
		{"a new replica that has nothing", syncing, processB, 0, checkpoint.Digest{}, false},
		{"no process has an image", image{}, processB, 7, acked, false},
	} {
		if got := c.image.canResume(c.processID, c.last, c.sum, &f); got != c.want {
			t.Errorf("%s: goes on: %t", c.what, got)
		}
	}
}
