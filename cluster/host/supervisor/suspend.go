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

// maxReasonBytes limits how much of a process's exit message enters the cluster's state.
const maxReasonBytes = 512

// savedMemory is the loop's state for the guest's memory images.
type savedMemory struct {
	failedIn raftstate.Term // the suspension whose image a process could not write or read
	why      string
	clearTo  raftstate.Term // images up to this term have been removed
}

// image returns what Decide needs to know about this host's image.
func (k *Supervisor) image(a raftstate.Assignment) (i reconcile.Image) {
	s := a.Suspended
	if !s.Active() {
		return i
	}
	_, err := os.Lstat(ipc.MemoryFile(k.host.Config.GuestDir(k.Guest), s.Term))
	i.Complete, i.Unknown = err == nil, err != nil && !errors.Is(err, fs.ErrNotExist)
	if k.saved.failedIn == s.Term {
		i.Unusable = k.saved.why
	}
	return i
}

// imageFailed records why an exited process has left no usable image, if that is so.
func (k *Supervisor) imageFailed(p *process.Process) {
	a, _ := k.host.guest(k.Guest)
	why := p.ExitMessage()
	switch {
	case p.Code == ipc.ExitUnusable:
		k.saved.failedIn = p.Resumes
	case a.Suspended.Writes(p.ProcessID) && why != "":
		k.saved.failedIn = a.Term
	default:
		return
	}
	k.saved.why = strings.ToValidUTF8(why[:min(len(why), maxReasonBytes)], "")
	if why == "" {
		k.saved.why = "the saved memory can't be used"
	}
}

// clearImages removes images that will never be resumed, because they are large and hold the guest's secrets. Removal
// is slow, so it runs in a goroutine, and never touches images of later terms.
func (k *Supervisor) clearImages(a raftstate.Assignment) {
	upTo := a.Term
	if slices.Contains(a.Suspended.ImageHosts(), k.host.Config.Name) {
		upTo--
	}
	if upTo <= k.saved.clearTo {
		return
	}
	k.saved.clearTo = upTo
	k.host.Tasks.Go(func() {
		if err := disks.RemoveMemory(k.host.Config.GuestDir(k.Guest), upTo); err != nil {
			k.log.Error("remove obsolete saved memory", zap.Error(err))
		}
	})
}
