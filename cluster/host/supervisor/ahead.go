package supervisor

import (
	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
)

// settlePreseed keeps or deletes disks that were preseeded here, once the outcome of the move is known. For a guest
// without a move it checks the directory only once per daemon run.
func (k *Supervisor) settleAhead(fate reconcile.PreseedAction) {
	settle := disks.KeepAhead
	switch {
	case fate == reconcile.Undecided:
		return
	case fate == reconcile.Growing:
		k.settled = false
		return
	case k.settled || k.spawning:
		return
	case fate == reconcile.Discarded:
		settle = disks.DiscardAhead
	}
	k.settled = true // after an error the next daemon tries again
	if err := settle(k.host.Config.GuestDir(k.Guest)); err != nil {
		k.log.Error("clean up pre-copied disks", zap.Error(err))
	}
}
