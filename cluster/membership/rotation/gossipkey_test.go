package rotation

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/cluster/peers"
)

func TestWhoIsWaitedForBeforeAKeyChanges(t *testing.T) {
	old, takes, uses := &peers.GossipKey{Accepts: "old", Uses: "old"}, &peers.GossipKey{Accepts: "new", Uses: "old"}, &peers.GossipKey{Accepts: "new", Uses: "new"}
	for _, c := range []struct {
		what          string
		state         gossip.State
		answers       bool
		key           *peers.GossipKey
		waited        time.Duration
		toUse, toDrop bool // it is waited for
	}{
		{"its log is behind", gossip.Alive, true, old, 0, true, true},
		{"its log has been behind for long", gossip.Alive, true, old, 2 * keyTimeout, true, true},
		{"it takes the new one", gossip.Alive, true, takes, 0, false, true},
		{"it uses the new one", gossip.Alive, true, uses, 0, false, false},
		{"gossip does not see it yet", gossip.Gone, true, takes, 0, false, true},
		{"it is only just starting", gossip.Gone, true, nil, 0, true, true},
		{"it is silent, and alive for gossip", gossip.Alive, false, nil, keyTimeout - 1, true, true},
		{"it has been silent for long, whatever gossip reports", gossip.Alive, false, nil, keyTimeout, false, false},
		{"it is off", gossip.Gone, false, nil, 0, false, false},
		{"it was never seen", gossip.Unknown, false, nil, 0, false, false},
	} {
		hosts := map[string]peers.HostInfo{}
		if c.answers {
			hosts["b"] = peers.HostInfo{Gossip: c.key}
		}
		states := map[string]gossip.State{"b": c.state}
		if got := lacksKey("new", false, states, hosts, c.waited) == "b"; got != c.toUse {
			t.Errorf("%s: waited for before the key is used: %t", c.what, got)
		}
		if got := lacksKey("new", true, states, hosts, c.waited) == "b"; got != c.toDrop {
			t.Errorf("%s: waited for before the old key is dropped: %t", c.what, got)
		}
	}
	if lacksKey("new", false, nil, nil, 0) != "" {
		t.Error("a member that is alone waits")
	}
}
