package restorepoints

import (
	"errors"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// A step has at most one operation of a group, because the model needs to know their order.
type group int

const (
	none group = iota
	hardware
	restores
	protection
)

// operation is something that an operator does. It may be refused or fail.
type operation struct {
	name  string
	group group
	needs func(*run) bool // nil: it is always possible
	do    func(*call) error
}

func (r *run) possible(o *operation) bool { return o.needs == nil || o.needs(r) }

func hasReplica(r *run) bool  { return r.before.Replica != "" }
func notMirrored(r *run) bool { return !r.before.Assignment.Mirrored }
func hasExtraDisk(r *run) bool {
	return len(r.before.Spec.Disks)+len(r.before.Assignment.Waiting.AddDisks) > fixedDisks
}
func lacksExtraDisk(r *run) bool { return !hasExtraDisk(r) }

// wait bounds requests whose goal a concurrent operation can undo.
var wait = console.Wait{WaitSeconds: 3}

var (
	stop = &operation{name: "stop", do: func(c *call) error {
		return errorOf(c.client.Stop(c.ctx, guest, console.StopRequest{Force: true, Wait: wait}))
	}}
	start = &operation{name: "stop and start", do: func(c *call) error {
		return errors.Join(stop.do(c), errorOf(c.client.Start(c.ctx, guest, console.StartRequest{Wait: wait})))
	}}
	suspend = &operation{name: "suspend", do: func(c *call) error {
		return errorOf(c.client.Suspend(c.ctx, guest, console.SuspendRequest{Wait: wait}))
	}}
	switchover = &operation{name: "switchover", needs: hasReplica, do: func(c *call) error {
		return errorOf(c.client.Switchover(c.ctx, guest, console.SwitchoverRequest{Wait: wait}))
	}}
	moveReplica = &operation{name: "move replica", do: func(c *call) error {
		free := filter(hosts, func(host string) bool { return host != c.before.Primary && host != c.before.Replica })
		return c.setHosts(c.before.Primary, pick(c.random, free...))
	}}

	solo           = &operation{name: "mode solo", do: func(c *call) error { return c.setHosts(c.before.Primary) }}
	checkpoints    = setMode("checkpoints")
	lockstep       = setMode("lockstep")
	alwaysLockstep = setMode(raftstate.AlwaysLockstep)
	mirror         = setMode(raftstate.Mirror)

	grow = &operation{name: "grow disk", group: hardware, do: func(c *call) error {
		sizes, disk := make([]uint64, fixedDisks), c.random.IntN(fixedDisks)
		sizes[disk] = c.before.Spec.Disks[disk].SizeBytes + pick[uint64](c.random, 4<<10, 68<<10)
		return c.setHardware(raftstate.Hardware{DiskBytes: sizes})
	}}
	addDisk = &operation{name: "add disk", needs: lacksExtraDisk, group: hardware, do: func(c *call) error {
		disk := raftstate.DiskSpec{SizeBytes: 1 << 20}
		disk.SetStorage(c.storage.named())
		return c.setHardware(raftstate.Hardware{AddDisks: []raftstate.DiskSpec{disk}})
	}}
	removeDisk = &operation{name: "remove disk", needs: hasExtraDisk, group: hardware, do: func(c *call) error {
		if err := stop.do(c); err != nil { // the ledger ignores requests to unplug
			return err
		}
		c.model.setSizes(diskSizes(c.before)[:fixedDisks])
		return c.setHardware(raftstate.Hardware{RemoveDisks: []int{fixedDisks}})
	}}
)

func setMode(mode raftstate.OutputMode) *operation {
	return &operation{name: "mode " + string(mode), do: func(c *call) error {
		return errorOf(c.client.SetMode(c.ctx, guest, console.SetModeRequest{Mode: mode}))
	}}
}

func (c *call) setHosts(hosts ...string) error {
	return errorOf(c.client.SetHosts(c.ctx, guest, console.SetHostsRequest{Hosts: hosts}))
}

func (c *call) setHardware(change raftstate.Hardware) error {
	g, err := c.client.SetHardware(c.ctx, guest, console.SetHardwareRequest{Hardware: change})
	if err == nil {
		c.model.setSizes(diskSizes(g))
	}
	return err
}
