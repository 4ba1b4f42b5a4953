package consensus

import (
	"context"
	"sync"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// A leader without power never answers, and never closes its connections. Both survivors propose, so one of them is its successor and the other is not.
func TestAProposalGoesOnToTheNextLeader(t *testing.T) {
	t.Parallel()
	w, a, b, _ := trio(t)
	a.must(create("c1"))
	b.must(create("c1")) // now both have a connection to the leader
	w.powerOff("w")
	defer w.isolate("w", true) // which ends what still waits for it
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	signed, err := a.id.Sign(purposePropose, mustEncode(t, entry{Command: &raftstate.Command{Kind: raftstate.Start, ID: "s1", Guest: "g", By: pa}}))
	if err != nil {
		t.Fatal(err)
	}
	var both sync.WaitGroup
	for _, m := range []*machine{a, b} {
		both.Go(func() {
			// With one hop left, neither member can forward it for the other.
			if v, err := m.node.route(ctx, signed, []string{"c"}); err != nil || !v.Applied {
				t.Errorf("through %s it was not applied: %q, %v", m.name, v.Reason, err)
			}
		})
	}
	both.Wait()
}
