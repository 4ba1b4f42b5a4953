package api

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/maintenance"
	"github.com/pollux-ha/pollux/cluster/maintenance/maintenanceplan"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

const (
	// maintenanceWait is the default time for a host's guests to leave it, not counting memory copies.
	maintenanceWait        = 5 * time.Minute
	evacuationPollInterval = 100 * time.Millisecond
)

var SetMaintenance = declare(Declaration{
	Name: "maintenance", Route: "POST /api/v1/members/{name}/maintenance", Summary: "Begin or end maintenance of a host",
	Roles: staff, Level: 2, Task: tasks.Maintenance, goal: goalEvacuated,
	Audit: logged("begin or end", "began or ended", "the maintenance of {name}", 0),
	Aliases: aliases{
		"maintenance of a host begins": logged("begin", "began", "the maintenance of {name}[, a host of {guest}][, with the note {note}]", 0),
		"maintenance of a host ends":   logged("end", "ended", "the maintenance of {name}", 0),
	},
	replaces: resourceOf(func(c *call, q *console.MaintenanceRequest) state {
		s, work, window := c.maintenanceState(maintenance.Kind)
		if q.On && work.Name != "" {
			kept := console.MaintenanceRequest{Note: work.Note}
			if work.Timed && window != nil && time.Now().Before(window.Until) {
				kept.Until = window.Until
			}
			s.kept = kept
		}
		return s
	}),
}, func(c *call, q *console.MaintenanceRequest, out *console.HostMaintenance) (_ action, err error) {
	members, timed := c.d.Members(), !q.Until.IsZero()
	*out = console.HostMaintenance{Host: c.name, On: q.On, Guests: []console.GuestFate{}}
	var window maintenanceplan.Window
	switch {
	case len(q.Note) > maintenance.MaxNoteBytes:
		return nil, console.Errorf(console.CodeInvalid, "the note has %d bytes; the limit is %d", len(q.Note), maintenance.MaxNoteBytes)
	case timed && !q.On:
		return nil, console.Errorf(console.CodeInvalid, "until requires on: without it, maintenance ends now")
	case !q.On:
		return func() error { return members.EndMaintenance(c.ctx, c.name, q.Operator) }, members.CheckEndMaintenance(c.name)
	case timed:
		window, err = newWindow(time.Now().Truncate(time.Second), q.Until, q.Note, q.Operator)
		if err := cmp.Or(err, members.CheckEndAt(c.name)); err != nil {
			return nil, err
		}
	}
	out.Until, out.Warnings = window.Until, members.PlanWarningsWithout(c.ctx, c.name)
	out.Guests, err = members.CheckMaintenance(c.ctx, c.name)
	return func() error {
		if out.Guests, err = members.BeginMaintenance(c.ctx, c.name, q.Note, q.Operator); err != nil {
			return err
		}
		if timed {
			if err := members.EndAt(c.ctx, c.name, window); err != nil {
				return fmt.Errorf("%s is in maintenance, but its end time is not set; run the command again: %w", c.name, err)
			}
		}
		if !wantsWait(q.Wait) {
			return nil
		}
		return c.awaitEmpty(c.ctx, c.name, cmp.Or(seconds(q.WaitSeconds), noDeadline))
	}, err
})

// maintenanceRevision covers a host's maintenance and its window, which may be nil.
func maintenanceRevision(work maintenance.Host, w *maintenanceplan.Window) string {
	w = cmp.Or(w, &maintenanceplan.Window{})
	return revisionOf(work, w.From, w.Until, w.Note)
}

// maintenanceState reads the maintenance and the window of the host in the route, for a request that replaces the
// document of a kind.
func (c *call) maintenanceState(kind string) (state, maintenance.Host, *maintenanceplan.Window) {
	c.watch(kind, c.name)
	work, _ := maintenance.Of(c.d.Node().Document(maintenance.Kind, c.name))
	window := maintenanceplan.WindowOf(c.d.Node().Document(maintenanceplan.WindowKind, c.name))
	return state{revision: maintenanceRevision(work, window)}, work, window
}

// awaitEmpty waits until no guest runs on a host.
func (s *Server) awaitEmpty(ctx context.Context, host string, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	elapsed := s.d.Guests().Control.SwitchoverClock(ctx, host, "")
	for {
		left := s.d.Members().RunningGuests(host)
		if len(left) == 0 {
			return nil
		}
		if limit == noDeadline && elapsed() > maintenanceWait {
			cancel()
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %s is in maintenance, and these guests still run there: %s. They move as soon as their replicas are ready", errdefs.ErrTimeout, host, strings.Join(left, ", "))
		case <-time.After(evacuationPollInterval):
		}
	}
}
