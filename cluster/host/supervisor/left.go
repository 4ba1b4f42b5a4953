package supervisor

import (
	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/taps"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// leave puts away what a guest has left on this host when it got other hosts. Its disks stay where they are: if it comes back only what
// has changed since is copied, and who needs the room deletes them.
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
	k.old = old
	k.mu.Unlock()
}

// OldCopy is the directory of a copy on this host for which the guest has no use any more, because it has other hosts now; "": there is none.
func (k *Supervisor) OldCopy() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.old
}
