package keeper

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/host/keeper/plan"
	"github.com/pollux-ha/pollux/cluster/host/keeper/process"
	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
)

// turnSilence is when a process that hangs loses its turn.
const turnSilence = 20 * time.Second

// withStages adds to a primary's peer how and when that is synchronized.
func (k *Keeper) withStages(primary *process.Process, peer link.Peer) link.Peer {
	peer.Staged = peer.Mirrors && k.host.node.Load().CheckCommand(pact.Command{Kind: pact.Protect, Mirrored: true}) == nil // until level 4
	if _, s, _ := primary.Said(); s.Sync == nil {
		return peer
	}
	var all []plan.Syncing
	for _, p := range k.host.Processes() {
		if _, s, _ := p.Said(); s.Sync != nil && (p == primary || p.StatusAge() < turnSilence) {
			all = append(all, plan.Syncing{Guest: p.Guest, Sync: *s.Sync, Switchover: s.Fact(link.FactSwitchover) != nil})
		}
	}
	peer.Wait = plan.AwaitsTurn(k.Guest, all, func(guest string) []string {
		a, _ := k.host.guest(guest)
		return a.Spec.StartAfter
	})
	return peer
}
