package api

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/guests"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/operations/conflicts"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

const (
	// startPollInterval is how often the hosts are asked about a starting guest.
	startPollInterval = time.Second
	// maxDownPolls is how many consecutive polls must find the guest down or blocked before a caller without its own
	// timeout gets an error. This tolerates brief problems, such as a restart of a daemon or of the host's networking.
	maxDownPolls = 3
)

// warnIfBlocked adds to a dry run what awaitRunning would find.
func (c *call) warnIfBlocked(host string) {
	if c.dryRun && !c.before.Runs() {
		if why := c.startBlocker(c.ctx, c.before, host); why != "" {
			c.warn("the guest does not start until this is fixed: " + why)
		}
	}
}

// startBlocker returns what prevents a host from starting a guest, or "" if nothing is known. host is the operator's
// choice, if any.
func (s *Server) startBlocker(ctx context.Context, a raftstate.Assignment, host string) string {
	if why := s.d.Guests().Sites.Blocked(a); why != "" && host == "" {
		return why
	}
	if host = cmp.Or(host, s.d.Guests().Control.Starter(a)); host == "" {
		return ""
	}
	return s.d.Guests().Hosts.StartBlocker(ctx, a, host)
}

// awaitRunning waits after a start until both the guest's assignment and a process show it running. If the guest is
// down, the error includes the remedy. host is the one that starts it; empty means the one with its current disk.
func (s *Server) awaitRunning(ctx context.Context, w console.Wait, name, host string, runs func(raftstate.Assignment) bool) error {
	limit := startWait
	if a, _ := s.d.Node().Guest(name); a.Suspended.Active() {
		limit = imageWait(a)
	} else if inTurn(ctx) && len(a.Spec.StartAfter) > 0 {
		limit += supervisor.StartTimeout
	}
	if w.WaitSeconds > 0 {
		limit = seconds(w.WaitSeconds)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for down := 0; ; {
		poll, end := context.WithTimeout(ctx, startPollInterval)
		err := s.d.Guests().Control.Await(poll, name, runs)
		end()
		if err != nil && !errors.Is(err, errdefs.ErrTimeout) {
			return err
		}
		if a, exists := s.d.Node().Guest(name); exists {
			s.d.Reports().Around(ctx, a, reportTimeout)
		}
		a, gone := s.d.Node().Find(name)
		if gone != nil {
			return gone
		}
		h, blocker := s.d.Reports().Health(a), ""
		if err != nil {
			blocker = s.startBlocker(ctx, a, host)
		}
		switch {
		case health.IsDown(h.State), blocker != "":
			down++
		case err == nil:
			return nil
		default:
			down = 0
		}
		if ctx.Err() != nil || down >= maxDownPolls && w.WaitSeconds == 0 {
			if blocker != "" {
				return console.Errorf(console.CodeTimeout, "the start is recorded, but can't proceed until this is fixed: %s", blocker)
			}
			if down > 0 {
				return console.Errorf(console.CodeTimeout, "the start is recorded, but no host can run the guest: %s", h.Alarm(a))
			}
			return err
		}
		if err == nil {
			select {
			case <-ctx.Done():
			case <-time.After(startPollInterval):
			}
		}
	}
}

var StartGuest = declare(Declaration{
	Name: "start", Route: "POST /api/v1/guests/{name}/start", Summary: "Start a guest",
	Roles: staff, Confirm: "a start that accepts data loss", Overlap: conflicts.Start, Task: tasks.Power, goal: goalRunning,
	Audit:   logged("start", "started", "{guest}[ on {host}][, accepting the loss of {accepted_loss}]", opinfo.Forwarded),
	Aliases: aliases{"start-now": logged("start", "started", "{guest} without waiting", opinfo.Forwarded|opinfo.Urgent)},
}, func(c *call, q *console.StartRequest, g *console.Guest) (action, error) {
	o := guests.StartOptions{Host: q.Host, Loss: q.AcceptLoss, HostsOff: q.HostsOff, Inconsistent: q.AcceptInconsistent, Operator: q.Operator, InTurn: inTurn(c.ctx)}
	if o.Loss != "" {
		if err := requireRole(c.r, AcceptLoss.Roles[0], "accepting data loss"); err != nil {
			return nil, err
		}
		o.Host = cmp.Or(o.Host, c.d.Name())
	}
	if err := c.Control.CheckStart(c.name, o); err != nil {
		return nil, err
	}
	c.conflict.Host = cmp.Or(o.Host, c.Control.Starter(c.before))
	if err := c.checkOverlap(); err != nil {
		return nil, err
	}
	if o.Loss == "" {
		c.danger = ""
		if err := cmp.Or(c.Hosts.CheckFirmware(c.ctx, c.before), c.Hosts.CheckImage(c.ctx, c.before)); err != nil {
			return nil, err
		}
	}
	c.warnIfBlocked(o.Host)
	if o.Loss != "" {
		if i := c.d.Reports().Around(c.ctx, c.before, reportTimeout)[o.Host].Inconsistent[c.name]; i != nil {
			c.warn(i.Loss(o.Host))
		}
	}
	c.warn(c.reserveAfter(c.r, c.name)...)
	return func() error {
		c.before, _ = c.d.Node().Guest(c.name)
		if err := c.Control.Start(c.ctx, c.name, o); err != nil || !wantsWait(q.Wait) {
			return err
		}
		if c.before.Suspended.Active() {
			return c.resumed(g)
		}
		return c.awaitRunning(c.ctx, q.Wait, c.name, o.Host, func(a raftstate.Assignment) bool {
			return a.Runs() && !a.IsGone(a.Primary) && (o.Loss == "" || a.Term > c.before.Term)
		})
	}, nil
})

// AcceptLoss has the role that StartGuest needs with accept_loss.
var AcceptLoss = &Declaration{Roles: admins}
