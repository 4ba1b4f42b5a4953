package rotation

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// After a member is removed, Raft's log provides a new gossip key (consensus.Node.GossipKey). Each member accepts it at
// once, uses it when all others accept it, and drops the old one when all use it. So live members can communicate
// throughout. A member that was off, or restarts meanwhile, starts with its stored key, and gets the new one as soon as
// it has caught up.

const (
	keyPollInterval = time.Second
	// keyTimeout limits the wait for a member that does not respond although gossip reports it alive. A removed member
	// can still forge that with the old key.
	keyTimeout = time.Minute
)

// GossipKey rotates the key with which members encrypt their gossip, together with all other members.
type GossipKey struct {
	node    *consensus.Node
	gossip  *gossip.List
	reports *peers.Reports
	log     *zap.Logger
	others  func() []pki.Seed
	persist func(key []byte) error
}

// NewGossipKey returns a GossipKey. others lists the other members. persist stores the key for the daemon's next start.
func NewGossipKey(node *consensus.Node, gossip *gossip.List, reports *peers.Reports, log *zap.Logger, others func() []pki.Seed, persist func(key []byte) error) *GossipKey {
	return &GossipKey{node, gossip, reports, log, others, persist}
}

func keyFingerprint(key []byte) string {
	sum := sha256.Sum256(append([]byte("pollux gossip key mark 1\x00"), key...))
	return hex.EncodeToString(sum[:8])
}

// Own describes the keys that this member has.
func (g *GossipKey) Own() *peers.GossipKey {
	used := g.gossip.Key()
	k := &peers.GossipKey{Accepts: keyFingerprint(used), Uses: keyFingerprint(used)}
	if newest := g.node.GossipKey(); newest != nil && g.gossip.HasKey(newest) {
		k.Accepts = keyFingerprint(newest)
	}
	return k
}

// lacksKey returns a member to wait for before a key is used or, if used is true, before all other keys are dropped. It
// returns "" if there is none. states are the other members' gossip states.
func lacksKey(fingerprint string, used bool, states map[string]gossip.State, hosts map[string]peers.HostInfo, waited time.Duration) string {
	for name, state := range states {
		h, answers := hosts[name]
		switch k := h.Gossip; {
		case answers && k != nil && (k.Uses == fingerprint || !used && k.Accepts == fingerprint):
		case answers, state == gossip.Alive && waited < keyTimeout:
			return name
		}
	}
	return ""
}

// Follow moves this member's gossip to the key in Raft's log, step by step, until ctx ends.
func (g *GossipKey) Follow(ctx context.Context) {
	var step string // the step being waited for, and since when
	var since time.Time
	for ; ctx.Err() == nil; throttle.Sleep(ctx, keyPollInterval) {
		key := g.node.GossipKey()
		if key == nil || g.gossip.IsOnlyKey(key) {
			continue
		}
		if err := g.gossip.AddKey(key); err != nil {
			g.log.Error("the gossip key in the log is invalid", zap.Error(err))
			continue
		}
		used, fingerprint := bytes.Equal(g.gossip.Key(), key), keyFingerprint(key)
		if now := fingerprint + map[bool]string{true: " is used"}[used]; now != step {
			step, since = now, time.Now()
		}
		states := map[string]gossip.State{}
		for _, m := range g.others() {
			states[m.Name] = g.gossip.State(m.Name)
		}
		if name := lacksKey(fingerprint, used, states, g.reports.All(ctx, peers.ResponseTimeout), time.Since(since)); name != "" {
			g.log.Debug("gossip keeps its old key for now", zap.String("waits_for", name))
			continue
		}
		var err error
		if !used {
			err = g.gossip.UseKey(key)
		} else if err = g.persist(key); err == nil {
			err = g.gossip.DropOtherKeys()
			g.log.Info("the gossip key was rotated, and the old one is no longer accepted")
		}
		if err != nil {
			g.log.Error("rotate the gossip key", zap.Error(err))
		}
	}
}
