package lockstep

import (
	"testing"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// A stream goes on after the very epoch that the replica holds, or not at all.
func TestWhereAStreamGoesOn(t *testing.T) {
	acked, sent := checkpoint.Digest{1}, checkpoint.Digest{2}
	var f flight
	f.add(&epoch{Epoch: checkpoint.Epoch{Number: 8}, digest: sent})
	f.add(&epoch{Epoch: checkpoint.Epoch{Number: 9}}) // captured, and not sent yet
	whole := image{party: partyB, whole: 5, last: 7, sum: acked}
	filling := image{party: partyB, whole: 8}
	for _, c := range []struct {
		what  string
		image image
		party raftstate.Party
		last  raftstate.Epoch
		sum   checkpoint.Digest
		want  bool
	}{
		{"the newest acknowledged epoch", whole, partyB, 7, acked, true},
		{"another one of that number", whole, partyB, 7, sent, false},
		{"one whose acknowledgement was lost", whole, partyB, 8, sent, true},
		{"another one of that number", whole, partyB, 8, acked, false},
		{"one that was never sent", whole, partyB, 9, checkpoint.Digest{}, false},
		{"one that nobody has captured", whole, partyB, 10, sent, false},
		{"one whose successors are not kept any more", whole, partyB, 6, acked, false},
		{"one from before the image was whole", whole, partyB, 4, acked, false},
		{"another process", whole, partyA, 7, acked, false},
		{"a new replica that has the first whole epoch", filling, partyB, 8, sent, true},
		{"a new replica that has nothing", filling, partyB, 0, checkpoint.Digest{}, false},
		{"nobody has an image", image{}, partyB, 7, acked, false},
	} {
		if got := c.image.goesOn(c.party, c.last, c.sum, &f); got != c.want {
			t.Errorf("%s: goes on: %t", c.what, got)
		}
	}
}
