package supervisor

import (
	"cmp"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// restart is the state of a guest that has failed over to its mirror on this host. The process reports whether it waits
// or boots, so a new daemon continues where the last one stopped.
type restart struct {
	term     raftstate.Term // of the failover for which the guest last waited
	bootSent time.Time      // when CommandBoot was last sent
}

// exited is when this host first saw in its log that its primary of a mirrored guest has exited.
type exited struct {
	term raftstate.Term
	at   time.Time
}

// mirrorOverdue computes reconcile.View.MirrorOverdue.
func (k *Supervisor) mirrorOverdue(a raftstate.Assignment) bool {
	if !a.CanStartWithoutMirror(k.host.Config.Name) {
		return false
	}
	if k.exited.term != a.Term {
		k.exited = exited{a.Term, time.Now()}
	}
	supported := k.host.node.Load().CheckCommand(raftstate.Command{Kind: raftstate.Start, WithoutMirror: true}) == nil
	return supported && time.Since(k.exited.at) >= raftstate.MirrorPrecedence
}

// manageRestart applies the guests' start order to a restart on a mirror. It reports whether a pending stop has to
// wait.
func (k *Supervisor) manageRestart(a raftstate.Assignment, p *process.Process) (delaysStop bool) {
	_, s, _ := p.LastReport()
	stops := a.ShouldStop() || k.hostShutdown
	switch {
	case s.Fact(ipc.FactBooting) != nil:
		k.host.isUp(a) // starts to poll its agent, for Reported
	case s.Fact(ipc.FactAwaitsBoot) == nil:
	case stops:
		k.stop.unbooted = cmp.Or(k.stop.unbooted, time.Now())
		k.boot(p)
	default:
		if k.restart.term != a.Restarted {
			k.restart.term = a.Restarted
			k.host.queue.recheck(a.Spec.StartAfter) // they may have been lost with the same host, which the log does not show yet
		}
		if waits := k.host.dependencies(a); waits != "" {
			k.SetNote(waits)
		} else {
			k.boot(p)
		}
	}
	if !stops || k.stop.unbooted.IsZero() {
		return false
	}
	// The process confirms its disk marker when it boots, at the latest. After a stop without the marker, the next
	// start would need the lost host.
	k.stop.byForce = true
	return len(a.Unproven) > 0 && time.Since(k.stop.unbooted) < Grace
}

func (k *Supervisor) boot(p *process.Process) {
	k.SetNote("")
	if time.Since(k.restart.bootSent) >= reconcileInterval {
		k.restart.bootSent = time.Now()
		p.SendKind(ipc.CommandBoot)
	}
}

// Reported returns a process's status as other members should see it: without ipc.FactBooting once the guest is up.
func (h *Host) Reported(guest string, s ipc.Status) *ipc.Status {
	if s.Fact(ipc.FactBooting) == nil {
		return &s
	}
	a, exists := h.guest(guest)
	h.queue.mu.Lock()
	defer h.queue.mu.Unlock()
	if exists && h.queue.up[guest] == primaryRunOf(a) {
		s.Facts = slices.DeleteFunc(slices.Clone(s.Facts), func(f ipc.Fact) bool { return f.Kind == ipc.FactBooting })
	}
	return &s
}

// PreparesSwitchover reports whether the guest runs here and a switchover is waiting for its memory to be copied.
func (k *Supervisor) PreparesSwitchover() bool {
	return slices.ContainsFunc(k.Processes(), func(p *process.Process) bool {
		_, s, _ := p.LastReport()
		return s.Fact(ipc.FactSwitchover) != nil
	})
}

// ReservedMemory returns the bytes that the mirrors on this host need for a restart but don't use yet. The kernel
// counts them as available.
func (h *Host) ReservedMemory(exceptGuest string) (bytes uint64) {
	for _, p := range h.Processes() {
		a, _ := h.guest(p.Guest)
		_, s, _ := p.LastReport()
		mirror := a.Runs() && a.Primary != p.ProcessID && (a.Mirrored || a.Spec.Mode == raftstate.Mirror)
		if p.Guest != exceptGuest && (mirror || s.Fact(ipc.FactAwaitsBoot, ipc.FactBooting) != nil) {
			used, _ := p.Usage() // zero if it has just exited
			bytes += a.Spec.MemoryBytes - min(used.MemoryBytes, a.Spec.MemoryBytes)
		}
	}
	return bytes
}
