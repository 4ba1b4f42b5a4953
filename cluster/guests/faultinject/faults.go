// Package faultinject tests how guests survive failures. It injects faults into a guest (Faults), and manages test
// guests that fail over repeatedly (Trials).
package faultinject

import (
	"context"
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/guests/dispatch"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// Fault is a fault in the primary's or the replica's copy of a guest. One of the pointers is set, and selects what
// fails.
type Fault struct {
	Replica bool
	Memory  *ipc.Damage
	Disk    *ipc.DiskFault
	Link    *ipc.LinkFault
	Process *ipc.ProcessFault
}

// Faults injects faults into guests. The effects show in the guest's status and in the event log.
type Faults struct {
	node       *consensus.Node
	log        *operations.Log
	dispatcher *dispatch.Dispatcher
}

// NewFaults returns a Faults.
func NewFaults(node *consensus.Node, log *operations.Log, dispatcher *dispatch.Dispatcher) *Faults {
	return &Faults{node, log, dispatcher}
}

// Check returns an error if a fault can't be injected into a guest.
func (s *Faults) Check(guest string, f Fault) (raftstate.Assignment, error) {
	a, err := s.node.FindRunning(guest)
	if err == nil {
		err = f.check(a)
	}
	return a, err
}

func (f Fault) check(a raftstate.Assignment) error {
	var err error
	switch {
	case f.Replica && a.Mode != raftstate.Protected:
		err = fmt.Errorf("there is no replica (%s)", a.Mode)
	case f.Replica && f.Memory != nil && a.Mirrored:
		err = errors.New("the guest is mirrored, so its replica holds no memory")
	case f.Memory != nil && f.Memory.State == ipc.PageClean && a.Mirrored:
		err = errors.New("the guest is mirrored, so its replica holds no memory and no page is clean: omit --state")
	case f.Memory != nil:
		err = f.checkMemory(a.Spec)
	case f.Disk != nil && (f.Disk.Disk < 0 || f.Disk.Disk >= len(a.Spec.Disks)):
		err = fmt.Errorf("disk %d not found: the guest has %d, numbered from 0", f.Disk.Disk, len(a.Spec.Disks))
	case f.Disk != nil:
		err = f.Disk.Check(int64(a.Spec.Disks[f.Disk.Disk].SizeBytes))
	case f.Link != nil && len(a.Spec.Hosts) < 2:
		err = errors.New("the guest has one host: there is no link")
	case f.Link != nil:
		err = f.Link.Check(max(f.Link.Link+1, 1)) // only the target host knows the number of links
	case f.Process != nil:
		err = f.Process.Check()
	default:
		err = errors.New("no fault was specified")
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	return nil
}

func (f Fault) checkMemory(s raftstate.Spec) error {
	m := f.Memory
	pages := int((s.MemoryBytes + ipc.PageBytes - 1) / ipc.PageBytes)
	switch {
	case m.Page < ipc.AnyPage || m.Page >= pages:
		return fmt.Errorf("page %d: the guest has pages 0 to %d", m.Page, pages-1)
	case m.State != "" && m.State != ipc.PageClean && m.State != ipc.PageDirty:
		return fmt.Errorf("a page is %s or %s, not %q", ipc.PageClean, ipc.PageDirty, m.State)
	case f.Replica && (m.State != "" || m.Quiet):
		return errors.New("a replica's pages are neither clean nor dirty, and no guest touches them")
	}
	return nil
}

// request returns the request that makes a host inject the fault, and its details for the event log.
func (f Fault) request() (o dispatch.Request, detail map[string]any) {
	switch {
	case f.Memory != nil:
		o.Kind, o.Damage = ipc.CommandDamage, f.Memory
		detail = map[string]any{"fault": "memory", "page": f.Memory.Page, "state": f.Memory.State, "quiet": f.Memory.Quiet}
	case f.Disk != nil:
		o.Kind, o.DiskFault = ipc.CommandDiskFault, f.Disk
		detail = map[string]any{"fault": "disk", "how": *f.Disk}
	case f.Link != nil:
		o.Kind, o.LinkFault = ipc.CommandLinkFault, f.Link
		detail = map[string]any{"fault": "link", "how": *f.Link}
	case f.Process != nil:
		o.Kind, o.ProcessFault = ipc.CommandProcessFault, f.Process
		detail = map[string]any{"fault": "process", "how": *f.Process}
	}
	return o, detail
}

// Inject injects a fault. It does not wait for the effects.
func (s *Faults) Inject(ctx context.Context, guest string, f Fault, operator string) error {
	a, err := s.Check(guest, f)
	if err != nil {
		return err
	}
	host := a.Primary.Host
	if f.Replica {
		host = a.Replica.Host
	}
	o, detail := f.request()
	detail["host"], detail["test_guest"] = host, a.Spec.Test
	if err := s.log.Record(ctx, operator, guest, "inject-fault", detail); err != nil {
		return err
	}
	o.Guest, o.Operator = guest, operations.Name(operator)
	if err := s.dispatcher.Send(ctx, host, o); err != nil {
		return fmt.Errorf("send the request to %s: %w", host, err)
	}
	return nil
}
