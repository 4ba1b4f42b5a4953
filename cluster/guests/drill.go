package guests

import (
	"context"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/schedule"
)

// CheckDrillPlan validates and completes a plan for a guest's drills. It returns nil for a plan without a schedule,
// which means none.
func (c *Control) CheckDrillPlan(name string, p drill.Plan) (*drill.Plan, error) {
	a, err := c.p.Node.Find(name)
	if err != nil || p.Schedule == "" {
		return nil, err
	}
	if _, err = schedule.Parse(p.Schedule, p.Zone); err == nil {
		_, err = p.Request.For(a.Spec)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	p.Created, p.Since = a.Created, time.Now()
	return &p, nil
}

// PlanDrills stores a plan returned by CheckDrillPlan. nil removes the guest's plan.
func (c *Control) PlanDrills(ctx context.Context, name string, plan *drill.Plan, operator string) error {
	old := c.p.Node.Document(drill.PlanKind, name)
	var body any
	detail := map[string]any{"schedule": "", "before": old.Body}
	if plan != nil {
		body, detail["schedule"], detail["zone"], detail["how"] = plan, plan.Schedule, plan.Zone, plan.Request
	} else if old.Version == 0 {
		return nil
	}
	if err := c.p.Log.Record(ctx, operator, name, "plan-drills", detail); err != nil {
		return err
	}
	return c.p.Node.Post(ctx, old, body, operations.Name(operator))
}
