package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/drill"
)

type (
	// Drill holds the parameters of a drill.
	Drill = drill.Request
	// DrillResult describes a running or finished drill.
	DrillResult = drill.Result
	// DrillStatus is all that is known of a guest's drills.
	DrillStatus = drill.Status
)

// DrillRequest runs a fork of a guest's replica on an isolated network and probes it: POST /api/v1/guests/{name}/drill.
// It does not wait. The result appears in the guest's status (drill).
type DrillRequest struct {
	Drill
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// StopDrillRequest aborts a guest's drill: POST /api/v1/guests/{name}/stop-drill.
type StopDrillRequest struct {
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// DrillPlanRequest schedules drills for a guest: POST /api/v1/guests/{name}/drill-plan.
type DrillPlanRequest struct {
	Drill
	Schedule string `json:"schedule"`       // like "sun 03:30" or "every 6h"; empty removes the plan
	Zone     string `json:"zone,omitempty"` // time zone, like Europe/Berlin; empty: UTC
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
	// Reset gives omitted settings their defaults. Otherwise they stay as they are.
	Reset bool `json:"reset,omitempty"`
}

// DrillNamed identifies the drill that an operation affected.
type DrillNamed struct {
	Host string `json:"host"`
	ID   string `json:"id,omitempty"` // empty after a dry run
}

// DrillPlanned is a guest's drill plan after a change.
type DrillPlanned struct {
	Plan *drill.Plan `json:"plan,omitempty"` // nil if it has none
}

// Drill starts a drill of a guest. It does not wait for the result.
func (c *Client) Drill(ctx context.Context, name string, r DrillRequest) (*DrillNamed, error) {
	return call[DrillNamed](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/drill", r)
}

// StopDrill aborts a guest's drill.
func (c *Client) StopDrill(ctx context.Context, name string, r StopDrillRequest) (*DrillNamed, error) {
	return call[DrillNamed](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/stop-drill", r)
}

// PlanDrills sets or removes a guest's drill schedule.
func (c *Client) PlanDrills(ctx context.Context, name string, r DrillPlanRequest) (*DrillPlanned, error) {
	return call[DrillPlanned](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/drill-plan", r)
}
