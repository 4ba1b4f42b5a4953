package daemon

import (
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
)

// Pages ask what members saw. They would wait for one that is switched off.
func TestNoWaitForAMemberThatIsGone(t *testing.T) {
	var members []consensus.Member
	for _, name := range []string{"a", "b", "c", "d", "w"} {
		members = append(members, consensus.Member{Name: name})
	}
	states := map[string]gossip.State{"a": gossip.Alive, "b": gossip.Gone, "c": gossip.Left, "d": gossip.Unknown, "w": gossip.Alive}
	if got := aliveOthers("a", members, func(name string) gossip.State { return states[name] }); !slices.Equal(got, []string{"w"}) {
		t.Errorf("asked: %v", got)
	}
}
