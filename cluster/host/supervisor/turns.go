package supervisor

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// turnTimeout is how long a hung process may go without a status report before it loses its turn to synchronize.
const turnTimeout = 20 * time.Second

// withStages returns peer with the fields that control how and when it is synchronized. A staged sync copies the disks
// first and the memory afterwards; it needs support from the peer's process and from all members. The guests of a host
// take turns, so the peer may have to wait for another guest's sync.
func (k *Supervisor) withStages(primary *process.Process, peer ipc.Peer) ipc.Peer {
	peer.Staged = peer.Mirrors && k.host.node.Load().CheckCommand(raftstate.Command{Kind: raftstate.Protect, Mirrored: true}) == nil
	if _, s, _ := primary.LastReport(); s.Sync == nil {
		return peer
	}
	var all []reconcile.Syncing
	for _, p := range k.host.Processes() {
		if _, s, _ := p.LastReport(); s.Sync != nil && (p == primary || p.StatusAge() < turnTimeout) {
			all = append(all, reconcile.Syncing{Guest: p.Guest, Sync: *s.Sync, Switchover: s.Fact(ipc.FactSwitchover) != nil})
		}
	}
	peer.Wait = reconcile.AwaitsTurn(k.Guest, all, func(guest string) []string {
		a, _ := k.host.guest(guest)
		return a.Spec.StartAfter
	})
	return peer
}
