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

// growDisks grows this copy's disks to the sizes in the latest assignment, and notifies the guest if it runs here.
func (p *process) growDisks(a raftstate.Assignment) {
	if a.Guest != p.cfg.Guest || !sameDisks(a.Spec, p.hotplug.devices()) {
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
		p.notifyChange(err.Error())
	case grown:
		p.log.Info("the guest's disks are larger now", zap.Uint64s("bytes", sizes))
		select {
		case p.grown <- struct{}{}:
		default:
		}
		p.machine.GrowDisks()
	}
}

// sameDisks reports whether two specs have the same disks, ignoring sizes and a disk that is being added or was
// removed. Pending disk changes take effect when a guest stops, and the new disks' sizes must not be applied to the
// files that had their numbers before.
func sameDisks(a, b raftstate.Spec) bool {
	n := min(len(a.Disks), len(b.Disks))
	return a.FirmwareIndex() == b.FirmwareIndex() &&
		slices.EqualFunc(a.Disks[:n], b.Disks[:n], func(x, y raftstate.DiskSpec) bool { return x.Place == y.Place && (x.Plug != 0 || x.Since == y.Since) })
}

// diskError handles a failed disk access by the guest. While the guest is protected it never sees the error: the
// request stays in flight, and the replica reissues it on its own copy of the disk. An unprotected guest gets an I/O
// error.
func (p *process) diskError(e vmm.DiskError) (hold bool) {
	if errors.Is(e, lockstep.ErrNotPrimary) {
		return true // it was waiting for the replica's copy; the new primary reissues it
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
		go engine.Fault(raftstate.CauseDisk, e.Error()) // it may wait for the disk to drain, and this is the disk's goroutine
	}
	return hold
}
