package api

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/operations/conflicts"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// imageRate is the lowest expected rate at which a host writes or reads a guest's memory, in bytes per second.
const imageRate = 32 << 20

// imageWait returns the default wait for a guest's memory to be saved or loaded.
func imageWait(a raftstate.Assignment) time.Duration {
	return startWait + time.Duration(a.Spec.MemoryBytes/imageRate)*time.Second
}

var SuspendGuest = declare(Declaration{
	Name: "suspend", Route: "POST /api/v1/guests/{name}/suspend", Summary: "Suspend a guest to disk",
	Roles: staff, Level: 3, Overlap: conflicts.Suspend, Task: tasks.Power, goal: goalSuspended,
	Audit: logged("suspend", "suspended", "{guest}", opinfo.Forwarded),
}, func(c *call, q *console.SuspendRequest, _ *console.Guest) (action, error) {
	before, err := c.Control.CheckSuspend(c.ctx, c.name)
	if before.Mode == raftstate.Solo && len(before.Spec.Hosts) > 1 {
		c.warn("the guest has no replica: only " + before.Primary.Host + " saves its memory, and can resume it")
	}
	if before.Mirrored {
		c.warn("the guest is mirrored: only " + before.Primary.Host + " saves its memory, and can resume it")
	}
	return func() error {
		if err := c.Control.Suspend(c.ctx, c.name, q.Operator); err != nil || !wantsWait(q.Wait) {
			return err
		}
		return c.awaitSuspended(c.ctx, q.Wait, before)
	}, err
})

// awaitSuspended waits until all reachable hosts have saved a guest's memory. If the guest is not suspended, the error
// describes its state.
func (s *Server) awaitSuspended(ctx context.Context, w console.Wait, before raftstate.Assignment) error {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(seconds(w.WaitSeconds), imageWait(before)))
	defer cancel()
	for {
		poll, end := context.WithTimeout(ctx, startPollInterval)
		err := s.d.Guests().Control.Await(poll, before.Guest, func(a raftstate.Assignment) bool {
			return a.PrimaryTerm != before.PrimaryTerm || !a.Runs() && len(a.Suspended.Writing) == 0
		})
		end()
		if err != nil && (ctx.Err() != nil || !errors.Is(err, errdefs.ErrTimeout)) {
			return err
		}
		settled := err == nil
		g, err := s.fetchGuest(ctx, before.Guest)
		switch {
		case err != nil:
			return err
		case g.State == health.Suspended:
			return nil
		case settled && g.Primary != "":
			return console.Errorf(console.CodeFailed, "the guest is not suspended: it continues on %s", g.Primary)
		case settled:
			return console.Errorf(console.CodeFailed, "the guest is not suspended: it is %s (%s)", g.State, cmp.Or(g.Detail, "it had already stopped"))
		}
	}
}

var ResumeGuest = declare(Declaration{
	Name: "resume", Route: "POST /api/v1/guests/{name}/resume", Summary: "Resume a suspended guest",
	Roles: staff, Level: 3, Overlap: conflicts.Start, Task: tasks.Power, goal: goalRunning,
	Audit: logged("resume", "resumed", "{guest}[ on {host}]", 0),
}, func(c *call, q *console.ResumeRequest, g *console.Guest) (action, error) {
	if _, err := c.Control.CheckResume(c.name, q.Host); err != nil {
		return nil, err
	}
	c.conflict.Host = cmp.Or(q.Host, c.Control.Starter(c.before))
	c.warnIfBlocked(q.Host)
	return func() error {
		if err := c.Control.Resume(c.ctx, c.name, q.Host, q.Operator); err != nil || !wantsWait(q.Wait) {
			return err
		}
		return c.resumed(g)
	}, nil
})

// resumed waits for a suspended guest to resume, and warns about unusable memory images.
func (c *call) resumed(g *console.Guest) error {
	before := c.before
	lost := before.Suspended.Lost
	err := c.awaitRunning(c.ctx, c.wait, c.name, "", func(a raftstate.Assignment) bool {
		if a.Suspended.Term == before.Term {
			lost = a.Suspended.Lost
		}
		return a.Term > before.Term || a.Desired != raftstate.DesiredRunning
	})
	if err == nil {
		err = c.describe(g)
	}
	if err == nil && g.Term == before.Term {
		return console.Errorf(console.CodeFailed, "the guest is not resumed: it is %s (%s)", g.State, cmp.Or(g.Detail, "its memory was discarded"))
	}
	for _, l := range lost {
		g.Warnings = append(g.Warnings, l.Host+" could not resume the guest: "+l.Reason)
	}
	return err
}

var DiscardMemory = declare(Declaration{
	Name: "discard-memory", Route: "POST /api/v1/guests/{name}/discard-memory", Summary: "Discard the saved memory of a suspended guest",
	Roles: staff, Level: 3, Confirm: "discarding a guest's memory",
	Audit:   logged("discard", "discarded", "the saved memory of {guest}", opinfo.Exception),
	Aliases: aliases{"discard": logged("discard", "discarded", "the saved memory of {guest}", 0)},
}, func(c *call, q *console.DiscardMemoryRequest, _ *console.Guest) (action, error) {
	_, err := c.Control.CheckDiscard(c.name)
	return func() error { return c.Control.Discard(c.ctx, c.name, q.Operator) }, err
})
