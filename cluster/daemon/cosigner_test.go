package daemon

import (
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/events/cosign"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
)

func TestWhoSeals(t *testing.T) {
	members := []consensus.Member{{Name: "a", Level: consensus.Level}, {Name: "b", Level: consensus.Level}, {Name: "gone", Level: consensus.Level}}
	got := sealers("a", members, func(name string) gossip.State {
		return map[bool]gossip.State{true: gossip.Unknown, false: gossip.Alive}[name == "gone"]
	})
	if !slices.Equal(got, []cosign.Peer{{Name: "b", Alive: true}, {Name: "gone"}}) {
		t.Errorf("%+v", got)
	}
}
