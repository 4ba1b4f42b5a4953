package consensus

import (
	"fmt"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// A guest that moves waits until its next host knows of the decision. That costs no second entry, which two disks would
// have to write first.
func TestFollowersLearnOfCommitsWithoutAnotherEntry(t *testing.T) {
	t.Parallel()
	_, a, b, wit := trio(t)
	a.must(create("c1"))
	a.must(raftstate.Command{Kind: raftstate.Start, ID: "s1", By: pa})
	const decisions = 20
	before := wit.node.raft.LastIndex()
	for i := range decisions {
		want := uint32(i+1) * 1000
		a.must(raftstate.Command{Kind: raftstate.SetSlow, ID: fmt.Sprint("slow", i), Guest: "g", Term: 1, DropReplicaMS: want})
		for _, m := range []*machine{a, b} {
			m.sees("the setting", func(g raftstate.Assignment) bool { return g.Spec.DropReplicaMS == want })
		}
	}
	// On a busy machine a message may overtake the entry that it is about.
	if n := wit.node.raft.LastIndex() - before; n > decisions*3/2 {
		t.Errorf("%d decisions have made %d entries", decisions, n)
	}
}
