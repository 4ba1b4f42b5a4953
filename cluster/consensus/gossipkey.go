package consensus

import (
	"context"
	"crypto/rand"
	"fmt"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// A revoked member still knows the gossip key. So the leader generates a new key whenever certificates have been
// revoked since the last one. The key is distributed through the Raft log, which revoked members no longer receive.
//
// A level 1 binary can't read such an entry, so a cluster that has one can't be downgraded to level 1. The first
// rotation therefore needs an operator's request: the removal or revocation of a member, once all members support
// rotation. After that, every revocation triggers a rotation.

// gossipKey is an encryption key for the members' gossip.
type gossipKey struct {
	Key []byte `json:"key"` // AES-256
	// Covers is the number of revoked certificates when the key was generated.
	Covers int `json:"covers"`
}

const gossipKeyBytes = 32

// revokedCount returns the number of revoked certificates. It never decreases.
func (r *membership) revokedCount() int { return len(r.Revoked) + len(r.GivenUp) }

// needsNewKey reports whether a revoked member may know the gossip key.
func (r *membership) needsNewKey() bool {
	covered := 0
	if r.Gossip != nil {
		covered = r.Gossip.Covers
	}
	return r.Floor >= gossipKeyLevel && r.revokedCount() > covered
}

// gossipKeyLevel is the level of an entry that carries a key.
const gossipKeyLevel = 2

// setGossipKey stores a new key. If two leaders generated a key for the same revocation, the first one wins.
func (r *membership) setGossipKey(k gossipKey) string {
	switch {
	case len(k.Key) != gossipKeyBytes:
		return fmt.Sprintf("a key for gossip has %d bytes, and not %d", gossipKeyBytes, len(k.Key))
	case !r.needsNewKey():
		return "gossip has a new key already"
	}
	r.Gossip = &gossipKey{Key: k.Key, Covers: r.revokedCount()}
	return ""
}

// rotateGossipKey proposes a new gossip key if one is needed. It runs on the leader.
func (n *Node) rotateGossipKey(ctx context.Context) {
	n.fsm.mu.RLock()
	needed := n.fsm.membership.needsNewKey()
	n.fsm.mu.RUnlock()
	if !needed {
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

// GossipKey returns the newest gossip key, or nil if the key that members received on joining is still in use.
func (n *Node) GossipKey() []byte {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	if k := n.fsm.membership.Gossip; k != nil {
		return k.Key
	}
	return nil
}

// Remove permanently removes a member from the cluster. It takes away its vote, revokes its certificates, and has the
// gossip key rotated.
func (n *Node) Remove(ctx context.Context, name, operator string) (raftstate.Verdict, error) {
	level, _ := n.Level() // a member that is down may be registered at level 1
	return n.submit(ctx, entry{Leave: &leaveRequest{Name: name, Operator: operator, ChangeKey: level >= gossipKeyLevel}})
}
