package consensus

import (
	"context"
	"crypto/rand"
	"fmt"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Who was revoked still has the key of gossip. So the leader draws another one whenever more certificates count no more than when the last
// one was drawn, and all members get it by Raft's log, which those don't follow any more.
//
// A program of level 1 can't read such an entry, and a cluster that has one can't go back to that program. So it takes an order that says so:
// the removal or revocation of a member, once all members understand it. From then on each revocation has a new key follow.

// gossipKey is a key for the members' gossip.
type gossipKey struct {
	Key []byte `json:"key"` // AES-256
	// Covers is how many certificates counted no more when it was drawn.
	Covers int `json:"covers"`
}

const gossipKeyBytes = 32

// ended is how many certificates count no more. It only grows.
func (r *roster) ended() int { return len(r.Revoked) + len(r.GivenUp) }

// wantsKey says whether somebody who is out may know the key of gossip.
func (r *roster) wantsKey() bool {
	covered := 0
	if r.Gossip != nil {
		covered = r.Gossip.Covers
	}
	return r.Floor >= gossipKeyLevel && r.ended() > covered
}

// gossipKeyLevel is the level of an entry with a key.
const gossipKeyLevel = 2

// takeKey enters a key. Two leaders may have drawn one for the same reason: the first stays.
func (r *roster) takeKey(k gossipKey) string {
	switch {
	case len(k.Key) != gossipKeyBytes:
		return fmt.Sprintf("a key for gossip has %d bytes, and not %d", gossipKeyBytes, len(k.Key))
	case !r.wantsKey():
		return "gossip has a new key already"
	}
	r.Gossip = &gossipKey{Key: k.Key, Covers: r.ended()}
	return ""
}

// drawKey is a leader's duty.
func (n *Node) drawKey(ctx context.Context) {
	n.fsm.mu.RLock()
	wants := n.fsm.roster.wantsKey()
	n.fsm.mu.RUnlock()
	if !wants {
		return
	}
	key := make([]byte, gossipKeyBytes)
	rand.Read(key)
	if v, err := n.submit(ctx, entry{Gossip: &gossipKey{Key: key}}); err != nil {
		n.log.Warn("rotate the gossip key", zap.Error(err))
	} else if v.Applied {
		n.log.Info("rotating the gossip key")
	}
}

// GossipKey is the newest key of the members' gossip; nil: it is still the one that members got when they joined.
func (n *Node) GossipKey() []byte {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	if k := n.fsm.roster.Gossip; k != nil {
		return k.Key
	}
	return nil
}

// Remove takes a member out of the cluster for good: its vote, its certificates, and the key of gossip.
func (n *Node) Remove(ctx context.Context, name, operator string) (raftstate.Verdict, error) {
	level, _ := n.Level() // until level 2
	return n.submit(ctx, entry{Leave: &leave{Name: name, Operator: operator, ChangeKey: level >= gossipKeyLevel}})
}
