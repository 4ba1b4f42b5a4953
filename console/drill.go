package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/drill"
)

type (
	// Drill is what a drill is to do.
	Drill = drill.Request
	// DrillResult is one drill, also while it is under way.
	DrillResult = drill.Result
	// DrillStatus is all that is known of a guest's drills.
	DrillStatus = drill.Status
)

// DrillRequest has a fork of a guest's replica run on a network that leads nowhere, and probes tried against it: POST /api/v1/guests/{name}/drill. It
// does not wait for the outcome: the guest's status (drill) has it.
type DrillRequest struct {
	Drill
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// StopDrillRequest breaks a guest's drill off: POST /api/v1/guests/{name}/stop-drill.
type StopDrillRequest struct {
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// DrillPlanRequest has a guest drilled by a schedule: POST /api/v1/guests/{name}/drill-plan.
type DrillPlanRequest struct {
	Drill
	Schedule string `json:"schedule"`       // like "sun 03:30" or "every 6h"; empty: there are no more such drills
	Zone     string `json:"zone,omitempty"` // of its times, like Europe/Berlin; empty: UTC
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
	// Reset gives omitted settings their defaults. Otherwise they stay as they are.
	Reset bool `json:"reset,omitempty"`
}

// DrillNamed says which drill an order is about.
type DrillNamed struct {
	Host string `json:"host"`
	ID   string `json:"id,omitempty"` // missing: it was a dry run
}

// DrillPlanned is a guest's plan after an order.
type DrillPlanned struct {
	Plan *drill.Plan `json:"plan,omitempty"` // missing: it has none
}

// Drill begins a drill of a guest. It does not wait for the outcome.
func (c *Client) Drill(ctx context.Context, name string, r DrillRequest) (*DrillNamed, error) {
	return call[DrillNamed](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/drill", r)
}

// StopDrill breaks a guest's drill off.
func (c *Client) StopDrill(ctx context.Context, name string, r StopDrillRequest) (*DrillNamed, error) {
	return call[DrillNamed](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/stop-drill", r)
}

// PlanDrills has a guest drilled by a schedule, or no more.
func (c *Client) PlanDrills(ctx context.Context, name string, r DrillPlanRequest) (*DrillPlanned, error) {
	return call[DrillPlanned](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/drill-plan", r)
}
