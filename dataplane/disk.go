package dataplane

import (
	"errors"
	"slices"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep"
	"github.com/pollux-ha/pollux/vmm"
)

// growDisks makes this copy's disks as large as the guest's newest assignment says. A guest that runs here is told.
func (p *process) growDisks(a raftstate.Assignment) {
	if a.Guest != p.cfg.Guest || !sameDisks(a.Spec, p.plugs.devices()) {
		return
	}
	var sizes []uint64
	for _, d := range a.Spec.AllDisks() {
		sizes = append(sizes, d.SizeBytes)
	}
	grown, err := p.store.Grow(sizes)
	switch {
	case err != nil:
		p.log.Error("make the guest's disks larger", zap.Error(err))
		p.change(err.Error())
	case grown:
		p.log.Info("the guest's disks are larger now", zap.Uint64s("bytes", sizes))
		select {
		case p.grown <- struct{}{}:
		default:
		}
		p.machine.GrowDisks()
	}
}

// sameDisks says that a spec has the disks of a process, of whatever sizes, but for one that comes or has gone. With its stop a guest gets the disks that have waited, and their sizes are not
// meant for the files that had their numbers until then.
func sameDisks(a, b raftstate.Spec) bool {
	n := min(len(a.Disks), len(b.Disks))
	return a.FirmwareIndex() == b.FirmwareIndex() &&
		slices.EqualFunc(a.Disks[:n], b.Disks[:n], func(x, y raftstate.DiskSpec) bool { return x.Place == y.Place && (x.Plug != 0 || x.Since == y.Since) })
}

// diskError takes an access to a disk that failed under the guest. While a replica is entitled the guest
// never hears of it: the request stays in flight and the replica issues it again, on its own copy of the
// disk. A guest without one is told, as by any disk that fails.
func (p *process) diskError(e vmm.DiskError) (hold bool) {
	if errors.Is(e, lockstep.ErrOver) {
		return true // it waited for the replica's copy; whoever runs the guest now issues it again
	}
	applied, engine := p.roles.Applied()
	p.mu.Lock()
	first := !p.diskFailed
	p.diskFailed = true
	p.mu.Unlock()
	hold = engine != nil && applied.Mode == raftstate.Protected && !errors.Is(e, errNotReplicated)
	if first {
		p.events.Note(audit.Fault, map[string]any{"what": "disk", "reason": e.Error()})
	}
	if hold {
		go engine.Fault(raftstate.CauseDisk, e.Error()) // it may wait for the disk to drain, whose goroutine this is
	}
	return hold
}
