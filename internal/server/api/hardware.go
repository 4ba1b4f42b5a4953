package api

import (
	"strings"

	"github.com/pollux-ha/pollux/cluster/judge/activity"
	"github.com/pollux-ha/pollux/cluster/judge/overlap"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/base/refusal"
)

var SetHardware = declare(Declaration{
	Name: "set-hardware", Route: "POST /api/v1/guests/{name}/hardware", Summary: "Change a guest's memory, vCPUs, disks or NICs",
	Roles: admins, Level: 3, Overlap: overlap.HardwareChange, Task: activity.Plug,
	Audit:    logged("set", "set", "the hardware of {guest}[ to {hardware}][ (it was {before})]", 0),
	replaces: guestResource(pact.SetHardware, "", func(g *console.Guest) string { return g.HardwareRevision }, keptHardware),
}, func(c *call, q *console.SetHardwareRequest, g *console.Guest) (_ action, err error) {
	if q.Hardware.IsZero() {
		return nil, console.Errorf(console.CodeInvalid, "nothing to change: set memory_bytes, cpus, disk_bytes, cards, add_disks or another field")
	}
	q.Hardware = c.before.SplitRemovals(q.Hardware.StoredVLANs())
	if c.d.Node().CheckLevel(6) == nil { // until level 6, a new disk gets the ID of a removed one
		q.DropDisks, q.RemoveDisks = append(q.DropDisks, q.RemoveDisks...), nil
	}
	var matters bool
	if c.conflict, matters = overlap.ForHardware(c.before, q.Hardware); !matters {
		c.conflict = overlap.Request{}
	}
	_, g.Warnings, err = c.Register.CheckHardware(c.ctx, c.name, q.Hardware)
	if t := q.Hardware.Trust; err == nil && t != nil { // only a warning: the guest may hold suitable firmware from another host
		spec := c.before.Spec
		spec.Trust = *t
		if err := c.Hosts.CheckSecureBoot(c.ctx, c.name, spec); err != nil {
			c.warn(strings.TrimPrefix(err.Error(), refusal.ErrRefused.Error()+": "))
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
	var kept pact.Hardware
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
