package api

import (
	"context"
	"time"

	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/console"
)

var SetObjective = declare(Declaration{
	Name: "set-objective", Route: "POST /api/v1/guests/{name}/objective", Summary: "Set how long a guest may be unprotected or down in a month",
	Roles: admins, Level: 2,
	Audit: logged("set", "set", "the objective of {guest}[ to {unprotected_max_seconds} seconds without protection]", 0),
	replaces: guestDocument(availability.ObjectiveKind, func(g *console.Guest) any {
		if g.Objective == nil {
			return nil
		}
		return g.Objective
	}),
}, func(c *call, q *console.SetObjectiveRequest, out *console.Coverage) (action, error) {
	o := availability.Objective{UnprotectedMaxSeconds: q.UnprotectedMaxSeconds, CountMaintenance: q.CountMaintenance}
	if q.UnprotectedMaxSeconds != 0 {
		if err := invalid(o.Check()); err != nil {
			return nil, err
		}
	}
	from, to, _ := availability.Month("", time.Now())
	h, err := c.d.Availability().History(c.ctx, from, to, c.name)
	if err != nil {
		return nil, err
	}
	*out, _ = h.In(c.name, from.Format("2006-01"), from, to, o)
	return func() error { return c.postObjective(c.ctx, c.name, o, q.Operator) }, nil
})

// postObjective replicates a guest's objective. The zero value removes it.
func (s *Server) postObjective(ctx context.Context, guest string, o availability.Objective, operator string) error {
	old := s.d.Node().Document(availability.ObjectiveKind, guest)
	if o.UnprotectedMaxSeconds == 0 && old.Version == 0 {
		return nil
	}
	detail := map[string]any{"unprotected_max_seconds": o.UnprotectedMaxSeconds, "count_maintenance": o.CountMaintenance, "before": old.Body}
	if err := s.d.Operators().Record(ctx, operator, guest, "set-objective", detail); err != nil {
		return err
	}
	if o.UnprotectedMaxSeconds == 0 {
		return s.d.Node().Post(ctx, old, nil, operator)
	}
	return s.d.Node().Post(ctx, old, o, operator)
}
