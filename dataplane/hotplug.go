package dataplane

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/dataplane/hotplug"
	"github.com/pollux-ha/pollux/storage/volume"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/tap"
)

// hotplugPollInterval is the polling interval while a device change is pending.
const hotplugPollInterval = 250 * time.Millisecond

// hotplugState tracks the process's disks and NICs, and pending changes to them. Package hotplug makes the decisions.
type hotplugState struct {
	wake  chan struct{}    // capacity 1: signals a new assignment
	files chan ipc.Message // device files from the daemon
	// visible has a bit for each slot whose device the guest sees in this replica's latest epoch. prevVisible is the
	// same for the previous epoch.
	visible, prevVisible atomic.Uint32
	slots                atomic.Uint32 // a bit for each device that the machine has

	mu        sync.Mutex
	installed raftstate.Spec // the spec with the devices that the machine has
	applied   raftstate.Assignment
	status    *ipc.Hotplug // nil if no change is pending

	// Used only by runHotplug.
	queues     []*os.File        // a device's files received so far, such as a tap's queues
	openErrors map[uint32]string // why a device could not be opened, by its Plug
}

func (s *hotplugState) open(spec raftstate.Spec) {
	s.wake, s.files, s.openErrors = make(chan struct{}, 1), make(chan ipc.Message, 2*raftstate.MaxQueues), map[uint32]string{}
	s.set(spec)
	s.forgetEpochs()
}

// forgetEpochs is called when the process becomes or ceases to be a replica. Until an epoch arrives, the guest may be
// using any device.
func (s *hotplugState) forgetEpochs() {
	s.visible.Store(0)
	s.prevVisible.Store(^uint32(0))
}

// set records which devices the machine has now.
func (s *hotplugState) set(installed raftstate.Spec) {
	var slots uint32
	for _, d := range installed.Placed() {
		slots |= 1 << d.Place().Slot
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.installed = installed
	s.slots.Store(slots)
}

// devices returns the spec with the devices that the machine has. The caller must not modify it.
func (s *hotplugState) devices() raftstate.Spec {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.installed
}

// enqueue queues a file for runHotplug. If the queue is full it drops the file, and the daemon resends it.
func (s *hotplugState) enqueue(m ipc.Message) {
	select {
	case s.files <- m:
	default:
		m.File.Close()
	}
}

func (s *hotplugState) addStatus(status *ipc.Status) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if status.Plugging = s.status; s.status == nil {
		return
	}
	for _, text := range s.status.Descriptions() {
		status.Facts = append(status.Facts, ipc.Fact{Kind: ipc.FactNotice, Text: text})
	}
}

// assignDevices does the non-blocking part of applying an assignment. It must run before the roles receive the
// assignment, because they may have to run or save the guest.
func (p *process) assignDevices(a raftstate.Assignment) {
	if a.Guest != p.cfg.Guest {
		return
	}
	p.hotplug.mu.Lock()
	p.hotplug.applied = a
	p.hotplug.mu.Unlock()
	p.updateDiskCount()
	select {
	case p.hotplug.wake <- struct{}{}:
	default:
	}
}

// updateDiskCount sets how many of the store's disks belong to the guest.
func (p *process) updateDiskCount() {
	s := &p.hotplug
	s.mu.Lock()
	if a := s.applied; a.Runs() || a.Suspended.Active() { // a stopped guest may have disks other than this process's
		p.store.SetCount(hotplug.Disks(s.installed, a, s.visible.Load()))
	}
	s.mu.Unlock()
}

// admit rejects an epoch in which the guest sees a device that this replica lacks, and otherwise prepares the devices
// for it. It is called for every complete epoch.
func (p *process) admit(state []byte) error {
	s, visible := &p.hotplug, vmm.VisibleSlots(state)
	if missing := visible &^ s.slots.Load(); missing != 0 {
		return fmt.Errorf("the guest has got a device that this process has not (slots %#x)", missing)
	}
	previous := s.visible.Swap(visible)
	if s.prevVisible.Store(previous); visible != previous {
		p.updateDiskCount() // the primary's log may be ahead of this host's
	}
	p.machine.PrepareTaps(state)
	return nil
}

// runHotplug reconciles the machine's devices with the latest assignment until ctx ends.
func (p *process) runHotplug(ctx context.Context) {
	var poll <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case m := <-p.hotplug.files:
			p.receiveDevice(m)
		case <-p.hotplug.wake:
		case <-poll:
		}
		if poll = nil; p.reconcileDevices() {
			poll = time.After(hotplugPollInterval)
		}
	}
}

func (p *process) hotplugView() hotplug.View {
	s := &p.hotplug
	s.mu.Lock()
	v := hotplug.View{Self: p.cfg.ProcessID, Guest: s.applied, Installed: s.installed}
	s.mu.Unlock()
	v.OpenErrors, v.Visible = s.openErrors, s.visible.Load()|s.prevVisible.Load()
	return v
}

// reconcileDevices reconciles once, and reports whether a change is still pending.
func (p *process) reconcileDevices() (busy bool) {
	v := p.hotplugView()
	for _, d := range v.Obsolete() {
		if err := p.dropDevice(d); err != nil {
			p.log.Error("give up a device", zap.Stringer("device", d), zap.Error(err))
		}
		v = p.hotplugView()
	}
	e, visible := p.roles.Engine(), uint32(0)
	running := e != nil && p.machine.Running() // check first: until it runs, the machine may hold an older state
	for slot, present := range v.DesiredStates() {
		state := vmm.Ejected
		if present {
			state = vmm.Plugged
		}
		if p.machine.SetDesired(slot, state) {
			visible |= 1 << slot
		}
	}
	if running && slices.ContainsFunc(v.Guest.Steps(), func(s raftstate.Step) bool { return s.Remove && s.Begun }) {
		e.EndEpoch() // the replica waits for epochs without the device, and an idle guest produces none
	}
	if v.Guest.Primary == v.Self && len(v.Guest.Steps()) > 0 {
		var s ipc.Status
		if running {
			e.Status(&s)
		}
		v.Visible, v.Running, v.Syncing = visible, running, s.Mode == "syncing"
		v.Pluggable = p.machine.Pluggable()
	}
	status, ready := v.Decide()
	for _, r := range ready {
		p.control.send(ipc.Message{Proposal: &raftstate.Command{
			Kind: raftstate.Plug, Guest: p.cfg.Guest, ID: fmt.Sprint("plug-", v.Self, "-", v.Guest.Term, "-", r.Turn, "-", r.Card), Term: v.Guest.Term, By: v.Self, Ready: r,
		}})
	}
	if status == nil {
		clear(p.hotplug.openErrors)
	}
	p.hotplug.mu.Lock()
	changed := status != nil && !status.Equal(p.hotplug.status)
	p.hotplug.status = status
	p.hotplug.mu.Unlock()
	if changed {
		p.notifyChange("")
	}
	return status != nil
}

// receiveDevice receives a file from the daemon. Once it has all files of a device, it adds the device if that is still
// needed.
func (p *process) receiveDevice(m ipc.Message) {
	s, o := &p.hotplug, m.Command
	if !o.Again {
		closeAll(s.queues)
		s.queues = nil
	}
	if m.File != nil {
		s.queues = append(s.queues, m.File)
	}
	if len(s.queues) < o.Files {
		return
	}
	files, v := s.queues, p.hotplugView()
	s.queues = nil
	wanted := v.Missing()
	i := slices.IndexFunc(wanted, func(d raftstate.Device) bool { return d.Place().Plug == o.Plug })
	if i < 0 {
		closeAll(files)
		return
	}
	d, installed, err := wanted[i], v.Installed.Clone(), errors.New(o.Unavailable)
	switch {
	case len(files) == 0:
	case d.Disk != nil:
		installed.Disks, err = append(installed.Disks, *d.Disk), p.addDisk(d, files, o)
	default:
		installed.Nets, err = append(installed.Nets, *d.Card), p.addNIC(*d.Card, files, o.Path)
	}
	if err != nil {
		s.openErrors[o.Plug] = err.Error()
		return
	}
	delete(s.openErrors, o.Plug)
	s.set(installed)
	p.updateDiskCount()
	p.events.Note(audit.GuestDevice, map[string]any{"device": d.String(), "slot": d.Place().Slot, "outcome": "ready"})
}

func closeAll(files []*os.File) {
	for _, f := range files {
		f.Close()
	}
}

// addDisk adds a disk from its files, in the order that ipc.CommandPlug defines.
func (p *process) addDisk(d raftstate.Device, files []*os.File, o *ipc.Command) error {
	sent, rest := files[0], files[1:]
	defer func() { closeAll(rest) }()
	fd, err := unix.FcntlInt(sent.Fd(), unix.F_DUPFD_CLOEXEC, 0) // to get an os.File with the disk's name
	if sent.Close(); err != nil {
		return err
	}
	var generation []*os.File
	if o.Generation {
		generation, rest = rest[:volume.GenerationFiles], rest[volume.GenerationFiles:]
	}
	disk, err := p.store.Attach(os.NewFile(uintptr(fd), o.Path), int64(d.Disk.SizeBytes), d.Disk.Plug, generation...)
	if err != nil {
		return err
	}
	if len(rest) > 0 {
		disk.Track(rest[0])
		rest = rest[1:]
	}
	watched := p.wrapDisk(d.Number, disk)
	if err := p.machine.AddDisk(diskConfig(d.Number, *d.Disk, p.roles.Overlay.Disk(p.cfg.Spec.DiskIndex(d.Number), watched))); err != nil {
		return errors.Join(err, p.store.Detach())
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.disks = append(slices.Clip(p.disks), watched)
	return nil
}

func (p *process) addNIC(n raftstate.NetSpec, queues []*os.File, name string) error {
	t, err := tap.Adopt(name, queues, tap.Options{USO: n.USO})
	if err != nil {
		return err
	}
	c, err := netConfig(n, t)
	if err == nil {
		err = p.machine.AddNet(c)
	}
	if err != nil {
		return errors.Join(err, t.Close())
	}
	p.machine.SetLink(len(p.config.Nets), !n.Pulled)
	p.config.Nets = append(p.config.Nets, c)
	return nil
}

// dropDevice closes the last disk or the last NIC.
func (p *process) dropDevice(d raftstate.Device) error {
	installed := p.hotplug.devices().Clone()
	if d.Disk != nil {
		installed.Disks = installed.Disks[:d.Number]
	} else {
		installed.Nets = installed.Nets[:d.Number]
	}
	p.hotplug.set(installed)
	err := p.machine.Remove(d.Place().Slot)
	if d.Disk != nil {
		p.mu.Lock()
		p.disks = p.disks[:d.Number]
		p.mu.Unlock()
		err = errors.Join(err, p.store.Detach())
	} else {
		if t, ok := p.config.Nets[d.Number].Tap.(*tap.Tap); ok {
			err = errors.Join(err, t.Close())
		}
		p.config.Nets = slices.Clip(p.config.Nets[:d.Number])
	}
	p.events.Note(audit.GuestDevice, map[string]any{"device": d.String(), "slot": d.Place().Slot, "outcome": "closed"})
	return err
}
