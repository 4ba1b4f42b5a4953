package api

import (
	"strings"

	"github.com/pollux-ha/pollux/cluster/operations/conflicts"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

var SetHardware = declare(Declaration{
	Name: "set-hardware", Route: "POST /api/v1/guests/{name}/hardware", Summary: "Change a guest's memory, vCPUs, disks or NICs",
	Roles: admins, Level: 3, Overlap: conflicts.HardwareChange, Task: tasks.Plug,
	Audit:    logged("set", "set", "the hardware of {guest}[ to {hardware}][ (it was {before})]", 0),
	replaces: guestResource(raftstate.SetHardware, "", func(g *console.Guest) string { return g.HardwareRevision }, keptHardware),
}, func(c *call, q *console.SetHardwareRequest, g *console.Guest) (_ action, err error) {
	if q.Hardware.IsZero() {
		return nil, console.Errorf(console.CodeInvalid, "nothing to change: set memory_bytes, cpus, disk_bytes, cards, add_disks or another field")
	}
	q.Hardware = c.before.SplitRemovals(q.Hardware.StoredVLANs())
	if c.d.Node().CheckLevel(6) == nil { // until level 6, a new disk gets the ID of a removed one
		q.DropDisks, q.RemoveDisks = append(q.DropDisks, q.RemoveDisks...), nil
	}
	var matters bool
	if c.conflict, matters = conflicts.ForHardware(c.before, q.Hardware); !matters {
		c.conflict = conflicts.Request{}
	}
	_, g.Warnings, err = c.Register.CheckHardware(c.ctx, c.name, q.Hardware)
	if t := q.Hardware.Trust; err == nil && t != nil { // only a warning: the guest may hold suitable firmware from another host
		spec := c.before.Spec
		spec.Trust = *t
		if err := c.Hosts.CheckSecureBoot(c.ctx, c.name, spec); err != nil {
			c.warn(strings.TrimPrefix(err.Error(), errdefs.ErrRefused.Error()+": "))
		}
	}
	return func() (err error) {
		g.Warnings, err = c.Register.SetHardware(c.ctx, c.name, q.Hardware, q.Operator)
		return err
	}, err
})

// keptHardware returns the present value of each group of settings that the request changes.
func keptHardware(g *console.Guest, request any) any {
	q, spec := request.(*console.SetHardwareRequest), g.Assignment.Next()
	if q.TakeBack {
		spec = g.Spec
	}
	var kept raftstate.Hardware
	if q.Trust != nil {
		kept.Trust = &spec.Trust
	}
	if q.Identity != nil {
		kept.Identity = &spec.Identity
	}
	if kept.IsZero() {
		return nil
	}
	return kept
}
