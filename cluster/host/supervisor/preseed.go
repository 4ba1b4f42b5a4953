package supervisor

import (
	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
)

// settlePreseed keeps or deletes disks that were preseeded here, once the outcome of the move is known. For a guest
// without a move it checks the directory only once per daemon run.
func (k *Supervisor) settlePreseed(action reconcile.PreseedAction) {
	settle := disks.KeepPreseed
	switch {
	case action == reconcile.Undecided:
		return
	case action == reconcile.Copying:
		k.preseedSettled = false
		return
	case k.preseedSettled || k.spawning:
		return
	case action == reconcile.Discarded:
		settle = disks.DiscardPreseed
	}
	k.preseedSettled = true // after an error the next daemon tries again
	if err := settle(k.host.Config.GuestDir(k.Guest)); err != nil {
		k.log.Error("clean up pre-copied disks", zap.Error(err))
	}
}
