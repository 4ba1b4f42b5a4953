package supervisor

import (
	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/taps"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// leave cleans up after a guest that has moved to other hosts. Its disks stay in place, so that only the changes are
// copied if it returns. An operator who needs the space can delete them.
func (k *Supervisor) leave(a raftstate.Assignment, left bool) {
	if left && !k.left {
		if err := taps.Remove(a); err != nil {
			k.log.Error("remove the taps of a guest that has other hosts now", zap.Error(err))
		}
		k.SetNote("")
	}
	k.left = left
	old := ""
	if dir := k.host.Config.GuestDir(k.Guest); left {
		if created, err := disks.Created(dir); err == nil && created == a.Created {
			old = dir
		}
	}
	k.mu.Lock()
	k.oldCopy = old
	k.mu.Unlock()
}

// OldCopy returns the directory of a local copy that the guest no longer needs because it has moved to other hosts, or
// "".
func (k *Supervisor) OldCopy() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.oldCopy
}
