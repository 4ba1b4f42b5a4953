package supervisor

import (
	"errors"
	"os"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/host/taps"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/volume"
)

// hotplugResendInterval is the delay before a device that a process still wants is sent again.
const hotplugResendInterval = 5 * time.Second

// hotplugState is a supervisor's state for devices that are added or removed while its guest runs.
type hotplugState struct {
	// busy is held by the goroutine that creates or removes a file or a tap. That happens outside the loop, because a
	// file system can hang.
	busy sync.Mutex
	sent map[uint32]time.Time // by raftstate.Place.Plug
	nics int                  // upper bound on the guest's taps at the last pass
}

// manageHotplug sends the guest's process the device files that it wants, and removes the taps of removed NICs.
func (k *Supervisor) manageHotplug(a raftstate.Assignment) {
	s := &k.hotplug
	devices, nics := a.Spec.Placed(), len(a.Spec.Nets)
	for _, step := range a.Steps() {
		if devices = append(devices, step.Device); step.Card != nil && !step.Remove {
			nics++
		}
	}
	if nics >= s.nics || k.tryBackground(func() { k.removeTaps(nics) }) {
		s.nics = nics
	}
	for _, p := range k.Processes() {
		_, status, _ := p.LastReport()
		if status.Plugging == nil || !slices.Contains(a.ProcessIDs(), p.ProcessID) {
			s.sent = nil
			continue
		}
		for _, d := range devices {
			id := d.Place().Plug
			if id == 0 || !slices.Contains(status.Plugging.Wants, id) || time.Since(s.sent[id]) < hotplugResendInterval || !k.tryBackground(func() { k.host.sendDevice(p, a, d) }) {
				continue
			}
			if s.sent == nil {
				s.sent = map[uint32]time.Time{}
			}
			s.sent[id] = time.Now()
		}
	}
}

// tryBackground starts job in a goroutine unless the previous one is still running, and reports whether it did.
func (k *Supervisor) tryBackground(job func()) bool {
	busy := &k.hotplug.busy
	return busy.TryLock() && k.host.Tasks.Go(func() {
		defer k.Wake()
		defer busy.Unlock()
		job()
	})
}

func (k *Supervisor) removeTaps(from int) {
	if err := taps.RemoveFrom(k.Guest, from); err != nil {
		k.log.Warn("remove the tap of a NIC that is gone", zap.Error(err))
	}
}

// sendDevice opens a device's files and sends them to a process, or sends the error.
func (h *Host) sendDevice(p *process.Process, a raftstate.Assignment, d raftstate.Device) {
	o := ipc.Command{Kind: ipc.CommandPlug, Plug: d.Place().Plug}
	var files []*os.File
	var err error
	if d.Card != nil {
		o.Path = taps.Name(a.Guest, d.Number)
		files, err = taps.Open(h.Config, a, d.Number, *d.Card)
	} else {
		files, err = h.openDisk(p, a, d, &o)
	}
	if err != nil {
		o.Unavailable = err.Error()
	}
	p.SendFiles(o, files)
}

// openDisk returns the files of a new disk in the order that ipc.CommandPlug specifies, and completes the command.
func (h *Host) openDisk(p *process.Process, a raftstate.Assignment, d raftstate.Device, o *ipc.Command) ([]*os.File, error) {
	f, err := disks.OpenNew(h.Config, h.Config.GuestDir(a.Guest), d.Number, *d.Disk)
	if err != nil {
		return nil, err
	}
	var generation []*os.File
	if err = volume.Stamp(f.Name(), disks.Owner(h.Config, h.cluster, a)); err == nil && p.Supports(ipc.CapGenerations) {
		generation, err = volume.OpenGeneration(f.Name())
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	o.Path, o.Generation = f.Name(), generation != nil
	files := append([]*os.File{f}, generation...)
	if p.Supports(ipc.CapBackupTracking) {
		if cache, err := cbt.OpenFile(f.Name()); err == nil { // without it, backups read the whole disk
			files = append(files, cache)
		}
	}
	return files, nil
}
