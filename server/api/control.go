package api

import (
	"cmp"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/guests"
	"github.com/pollux-ha/pollux/cluster/guests/dispatch"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/operations/conflicts"
	"github.com/pollux-ha/pollux/cluster/operations/origin"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

var StopGuest = declare(Declaration{
	Name: "stop", Route: "POST /api/v1/guests/{name}/stop", Summary: "Shut down a guest, by force after a timeout",
	Roles: staff, Overlap: conflicts.Stop, Task: tasks.Power, goal: goalStopped,
	Audit: logged("stop", "stopped", "{guest}", opinfo.Forwarded|opinfo.Urgent),
}, func(c *call, q *console.StopRequest, _ *console.Guest) (action, error) {
	after, limit := seconds(q.TimeoutSeconds), stopWaitMargin
	if !q.Force {
		limit += max(cmp.Or(after, c.Register.StopTime(c.before)), 0)
	}
	return func() (blocked error) {
		err := c.await(c.Control.Stop(c.ctx, c.name, q.Force, after, q.Operator), limit, func(a raftstate.Assignment) bool {
			blocked = c.Control.StopBlocked(a)
			return a.Mode == raftstate.Stopped || blocked != nil
		})
		return cmp.Or(err, blocked)
	}, nil
})

var RebootGuest = declare(Declaration{
	Name: "reboot", Route: "POST /api/v1/guests/{name}/reboot", Summary: "Shut down a guest and start it again",
	Roles: staff, Level: 5, Overlap: conflicts.Stop, Task: tasks.Power, goal: goalRebooted,
	Audit: logged("reboot", "rebooted", "{guest}", 0),
}, func(c *call, q *console.RebootRequest, _ *console.Guest) (action, error) {
	return func() (cancelled error) {
		err := c.await(c.Control.Reboot(c.ctx, c.name, q.Operator, inTurn(c.ctx)), c.Register.StopTime(c.before)+stopWaitMargin+startWait, func(a raftstate.Assignment) bool {
			if a.Desired != raftstate.DesiredRunning {
				cancelled = console.Errorf(console.CodeRefused, "the reboot was cancelled: the guest was stopped or suspended meanwhile")
			}
			return cancelled != nil || rebooted(c.before, a)
		})
		return cmp.Or(err, cancelled)
	}, c.Control.CheckReboot(c.ctx, c.before)
})

var Switchover = declare(Declaration{
	Name: "switchover", Route: "POST /api/v1/guests/{name}/switchover", Summary: "Switch a guest over to its replica's host",
	Roles: staff, Overlap: conflicts.Switchover, Task: tasks.Move, goal: goalSwitched,
	Audit: logged("switch over", "switched over", "{guest}[ from {from} to {to}]", opinfo.Forwarded),
}, func(c *call, q *console.SwitchoverRequest, _ *console.Guest) (action, error) {
	if err := checkDrill(q.Drill); err != nil {
		return nil, err
	}
	if q.Restart && q.Drill != "" {
		return nil, console.Errorf(console.CodeInvalid, "a drill records a live switchover: omit either restart or drill")
	}
	before, err := c.Control.CheckSwitchover(c.ctx, c.name)
	if c.before = before; err == nil && q.Restart {
		c.conflict.Operation = conflicts.Stop
	}
	switch {
	case q.DryRun && q.Restart:
		c.warn("the guest is shut down and boots on " + before.Replica.Host + ": its clients are disconnected")
	case q.DryRun && before.Mirrored:
		c.warn("the guest is mirrored: its memory is copied first, which can take minutes. With --restart it shuts down and boots on " + before.Replica.Host + " instead")
	}
	return func() error {
		s, err := c.Control.Switchover(c.ctx, c.name, guests.SwitchoverOptions{Operator: q.Operator, Drill: q.Drill, Restart: q.Restart, Task: origin.Of(c.ctx).OperationID})
		if c.hasTask = s.Task != ""; err == nil && (c.hasTask || s.Before.MayMirror()) && wantsWait(q.Wait) {
			ctx, cancel := c.deadline(noDeadline)
			defer cancel()
			return c.Control.AwaitMirrorSwitchover(ctx, s, switchoverWait)
		}
		return c.await(err, switchoverWait, func(a raftstate.Assignment) bool {
			return a.Term > before.Term && a.Primary != before.Primary
		})
	}, err
})

var ProtectGuest = declare(Declaration{
	Name: "protect", Route: "POST /api/v1/guests/{name}/protect", Summary: "Create a replica and wait until the guest is protected",
	Roles: staff, Task: tasks.Copy, goal: goalProtected,
	Audit: logged("protect", "requested a replica of", "{guest}", opinfo.Forwarded|opinfo.Urgent),
}, func(c *call, q *console.ProtectRequest, g *console.Guest) (action, error) {
	_, err := c.Control.CheckProtect(c.ctx, c.name)
	return func() error {
		stopped := c.before.Mode == raftstate.Stopped
		err := c.await(c.Control.Protect(c.ctx, c.name, q.Operator), protectWait, func(a raftstate.Assignment) bool {
			return a.Mode == raftstate.Protected && len(a.Gone) == 0 && !a.Degraded() || a.Mode == raftstate.Stopped && !(stopped && a.HasOneCopy())
		})
		if err == nil {
			err = c.describe(g)
		}
		if err == nil && wantsWait(q.Wait) && !(stopped && !g.Assignment.Runs()) && (g.Assignment.Mode != raftstate.Protected || g.State == health.Unprotected || health.IsOutage(g.State)) {
			return console.Errorf(console.CodeUnprotected, "the guest is %s: %s", g.State, g.Detail)
		}
		return err
	}, err
})

var RenewGuest = declare(Declaration{
	Name: "renew", Route: "POST /api/v1/guests/{name}/renew", Summary: "Replace a guest's replica with one of the installed version",
	Roles: staff, Overlap: conflicts.DropReplica, Task: tasks.Copy, goal: goalRenewed,
	Audit:   logged("renew", "began to renew", "the processes of {guest}", 0),
	Aliases: aliases{"release": logged("release", "released", "the replica of {guest}", opinfo.Forwarded|opinfo.Urgent)},
}, func(c *call, q *console.RenewGuestRequest, _ *console.Guest) (action, error) {
	a, err := c.Places.CheckRenew(c.ctx, c.name)
	c.conflict.Host = a.Replica.Host
	return func() error {
		was, err := c.Places.Renew(c.ctx, c.name, q.Operator)
		return c.await(err, protectWait, func(a raftstate.Assignment) bool {
			return renewed(was, a) || a.Mode == raftstate.Stopped
		})
	}, err
})

var ResetGuest = declare(Declaration{
	Name: "reset", Route: "POST /api/v1/guests/{name}/reset", Summary: "Reset a guest, as by its reset button",
	Roles: staff,
	Audit: logged("reset", "reset", "{guest}", opinfo.Exception|opinfo.Forwarded),
}, func(c *call, _ *console.ResetRequest, _ *console.Guest) (action, error) {
	a, err := c.d.Node().FindRunning(c.name)
	if err == nil {
		err = c.Control.CheckBooted(c.ctx, a)
	}
	return c.forward(a.Primary.Host, dispatch.Request{}), err
})

var DumpMemory = declare(Declaration{
	Name: "dump", Route: "POST /api/v1/guests/{name}/dump", Summary: "Dump the memory of a crashed guest to a file",
	Roles: admins, Task: tasks.Dump,
	Audit: logged("dump", "dumped", "the memory of {guest}[ to {path}][ on {host}]", opinfo.Data|opinfo.Exception|opinfo.Forwarded),
}, func(c *call, q *console.DumpRequest, _ *console.Guest) (action, error) {
	a, err := c.Control.CheckDump(c.name, q.Path)
	return c.forward(a.Primary.Host, dispatch.Request{Path: q.Path}), err
})
