package api

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/maintenance/maintenanceplan"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/console"
)

// newWindow returns a validated maintenance window.
func newWindow(from, until time.Time, note, operator string) (maintenanceplan.Window, error) {
	w := maintenanceplan.Window{From: from.UTC(), Until: until.UTC(), Note: note, By: operations.Name(operator)}
	if err := w.Check(time.Now()); err != nil {
		return w, console.Errorf(console.CodeInvalid, "the maintenance can't be planned: %v", err)
	}
	return w, nil
}

var PlanMaintenance = declare(Declaration{
	Name: "plan maintenance", Route: "POST /api/v1/members/{name}/maintenance-window", Summary: "Schedule a maintenance window",
	Roles: staff, Level: 3,
	Audit: logged("plan", "planned", "the maintenance of {name}[ from {begins} until {ends}][, with the note {note}]", 0),
	replaces: resourceOf(func(c *call, _ *console.PlanMaintenanceRequest) state {
		s, _, window := c.maintenanceState(maintenanceplan.WindowKind)
		if window != nil && !window.Missed {
			s.kept = console.PlanMaintenanceRequest{From: window.From, Until: window.Until, Note: window.Note}
		}
		return s
	}),
}, func(c *call, q *console.PlanMaintenanceRequest, out *console.PlannedMaintenance) (action, error) {
	window, err := newWindow(q.From, q.Until, q.Note, q.Operator)
	if out.Host, out.Window = c.name, window; err == nil {
		out.Warnings, err = c.d.Members().CheckWindow(c.ctx, c.name, window)
	}
	return func() error { return c.d.Members().PlanWindow(c.ctx, c.name, window) }, err
})

var CancelMaintenance = declare(Declaration{
	Name: "call maintenance off", Route: "DELETE /api/v1/members/{name}/maintenance-window", Summary: "Cancel a maintenance window that has not begun",
	Roles: staff,
	Audit: logged("cancel", "cancelled", "the maintenance of {name}", 0),
}, func(c *call, q *console.CallOffMaintenanceRequest, out *console.PlannedMaintenance) (action, error) {
	w, err := c.d.Members().CheckCancelWindow(c.name)
	if err == nil {
		out.Host, out.Window = c.name, *w
	}
	return func() error { return c.d.Members().CancelWindow(c.ctx, c.name, q.Operator) }, err
})
