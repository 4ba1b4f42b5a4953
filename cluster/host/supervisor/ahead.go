package supervisor

import (
	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
)

// settleAhead keeps or deletes disks that were copied here ahead of a move, once it is known what has come of that. A guest without a move costs one look
// at its directory in the daemon's life.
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
