package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/availability"
)

// Objective is how long a guest may be unprotected or down in a month.
type Objective = availability.Objective

// SetObjectiveRequest sets how long a guest may be unprotected or down in a month: POST
// /api/v1/guests/{name}/objective. The response is its Coverage for the current month.
type SetObjectiveRequest struct {
	UnprotectedMaxSeconds int64 `json:"unprotected_max_seconds"` // 0 removes the objective
	// CountMaintenance also counts the time that the guest is unprotected because a host is in maintenance.
	CountMaintenance bool   `json:"count_maintenance,omitempty"`
	Operator         string `json:"operator,omitempty"`
	DryRun           bool   `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
	// Reset gives omitted settings their defaults. Otherwise they stay as they are.
	Reset bool `json:"reset,omitempty"`
}

// SetObjective sets how long a guest may be unprotected or down in a month.
func (c *Client) SetObjective(ctx context.Context, name string, r SetObjectiveRequest) (*Coverage, error) {
	return call[Coverage](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/objective", r)
}
