package supervisor

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// reasonBytes bounds what a process's last words add to the cluster's state.
const reasonBytes = 512

// savedMemory is what a supervisor's loop remembers of images of the guest's memory.
type savedMemory struct {
	failedIn raftstate.Term // the suspension whose image a process could not write or read
	why      string
	clearTo  raftstate.Term // images up to this term have been removed
}

// image is what Decide has to know of this host's image.
func (k *Supervisor) image(a raftstate.Assignment) (i reconcile.Image) {
	s := a.Suspended
	if !s.Stands() {
		return i
	}
	_, err := os.Lstat(ipc.MemoryFile(k.host.Config.GuestDir(k.Guest), s.Term))
	i.Whole, i.Unread = err == nil, err != nil && !errors.Is(err, fs.ErrNotExist)
	if k.saved.failedIn == s.Term {
		i.Unusable = k.saved.why
	}
	return i
}

// imageFailed notes why a process that has ended leaves no image that is of use.
func (k *Supervisor) imageFailed(p *process.Process) {
	a, _ := k.host.guest(k.Guest)
	why := p.LastWords()
	switch {
	case p.Code == ipc.ExitUnusable:
		k.saved.failedIn = p.Resumes
	case a.Suspended.Writes(p.ProcessID) && why != "":
		k.saved.failedIn = a.Term
	default:
		return
	}
	k.saved.why = strings.ToValidUTF8(why[:min(len(why), reasonBytes)], "")
	if why == "" {
		k.saved.why = "the saved memory can't be used"
	}
}

// clearImages removes images that nobody will resume: they are large, and hold the guest's secrets. That takes its time, so it is done beside the loop,
// and never to those of later terms.
func (k *Supervisor) clearImages(a raftstate.Assignment) {
	upTo := a.Term
	if slices.Contains(a.Suspended.ImageHosts(), k.host.Config.Name) {
		upTo--
	}
	if upTo <= k.saved.clearTo {
		return
	}
	k.saved.clearTo = upTo
	k.host.Tasks.Begin(func() {
		if err := disks.RemoveMemory(k.host.Config.GuestDir(k.Guest), upTo); err != nil {
			k.log.Error("remove obsolete saved memory", zap.Error(err))
		}
	})
}
