package api

import (
	"crypto/rand"
	"fmt"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/drill/drillrunner"
	"github.com/pollux-ha/pollux/cluster/guests/dispatch"
	"github.com/pollux-ha/pollux/cluster/operations/conflicts"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

var StartDrill = declare(Declaration{
	Name: "drill", Route: "POST /api/v1/guests/{name}/drill", Summary: "Test whether a guest's replica could take over",
	Roles: staff, Overlap: conflicts.Drill, Task: tasks.Drill,
	Audit: logged("drill", "began to drill", "{guest}[ on {host}]", opinfo.Forwarded),
}, func(c *call, q *console.DrillRequest, d *console.DrillNamed) (action, error) {
	_, err := drillrunner.Check(c.before, q.Drill)
	d.Host, c.conflict.Host = c.before.Replica.Host, c.before.Replica.Host
	if !q.DryRun {
		d.ID = rand.Text()
	}
	return c.forward(d.Host, dispatch.Request{Drill: &q.Drill, DrillID: d.ID}), err
})

var StopDrill = declare(Declaration{
	Name: "stop-drill", Route: "POST /api/v1/guests/{name}/stop-drill", Summary: "Cancel a drill",
	Roles: staff,
	Audit: logged("stop", "stopped", "the drill of {guest}", opinfo.Forwarded|opinfo.Urgent),
}, func(c *call, _ *console.StopDrillRequest, d *console.DrillNamed) (action, error) {
	r := drillrunner.Status(c.d.Node(), &c.before).Running()
	if r == nil {
		return nil, fmt.Errorf("%w: no drill of the guest is in progress", errdefs.ErrRefused)
	}
	d.Host, d.ID = r.Host, r.ID
	return c.forward(r.Host, dispatch.Request{DrillID: r.ID}), nil
})

var ScheduleDrills = declare(Declaration{
	Name: "plan-drills", Route: "POST /api/v1/guests/{name}/drill-plan", Summary: "Set or remove a guest's drill schedule",
	Roles: admins, Level: 2,
	Audit: logged("set", "set", "the drill schedule of {guest}[ to {schedule}]", 0),
	replaces: guestDocument(drill.PlanKind, func(g *console.Guest) any {
		if g.Drill == nil || g.Drill.Plan == nil {
			return nil
		}
		return console.DrillPlanRequest{Drill: g.Drill.Plan.Request, Schedule: g.Drill.Plan.Schedule, Zone: g.Drill.Plan.Zone}
	}),
}, func(c *call, q *console.DrillPlanRequest, out *console.DrillPlanned) (_ action, err error) {
	plan := drill.Plan{Schedule: q.Schedule, Zone: q.Zone, Request: q.Drill}
	out.Plan, err = c.Control.CheckDrillPlan(c.name, plan)
	return func() error { return c.Control.PlanDrills(c.ctx, c.name, out.Plan, q.Operator) }, err
})

// drills adds the metrics of a guest's drills.
func (e *exposition) drills(guest string, s *drill.Status) {
	if s == nil || s.Last == nil {
		return
	}
	e.gauge("pollux_guest_drill_state", 1, guest, string(s.Last.State))
	if !s.Passed.IsZero() {
		e.gauge("pollux_guest_drill_passed_timestamp_seconds", float64(s.Passed.Unix()), guest)
		e.gauge("pollux_guest_drill_answer_seconds", s.AnswerSeconds, guest)
	}
	if c := s.Last.Compared(); c != nil {
		e.gauge("pollux_guest_drill_same_seconds", c.Seconds, guest, c.Outcome)
		e.gauge("pollux_guest_drill_same_answers", float64(c.Answers), guest, c.Outcome)
		e.gauge("pollux_guest_drill_same_bytes", float64(c.Bytes), guest, c.Outcome)
	}
}
