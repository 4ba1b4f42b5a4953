package console

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/pollux-ha/pollux/cluster/maintenance/maintenanceplan"
)

// MaintenanceWindow is when a host is to be in maintenance.
type MaintenanceWindow = maintenanceplan.Window

// PlanMaintenanceRequest schedules a host's maintenance: POST /api/v1/members/{name}/maintenance-window. A host has one
// window, and this replaces it.
type PlanMaintenanceRequest struct {
	From     time.Time `json:"from"`
	Until    time.Time `json:"until"`
	Note     string    `json:"note,omitempty"`
	Operator string    `json:"operator,omitempty"`
	DryRun   bool      `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
	// Reset gives omitted settings their defaults. Otherwise they stay as they are.
	Reset bool `json:"reset,omitempty"`
}

// CallOffMaintenanceRequest removes a window that has not begun: DELETE /api/v1/members/{name}/maintenance-window.
type CallOffMaintenanceRequest struct {
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// PlannedMaintenance is the response to scheduling or cancelling a window.
type PlannedMaintenance struct {
	Host   string            `json:"host"`
	Window MaintenanceWindow `json:"window"`
	// Warnings are what may keep it from beginning.
	Warnings []string `json:"warnings,omitempty"`
}

// PlanMaintenance schedules a host's maintenance.
func (c *Client) PlanMaintenance(ctx context.Context, host string, r PlanMaintenanceRequest) (*PlannedMaintenance, error) {
	return call[PlannedMaintenance](ctx, c, http.MethodPost, "/members/"+url.PathEscape(host)+"/maintenance-window", r)
}

// CallOffMaintenance removes a host's window, and returns it as it was.
func (c *Client) CallOffMaintenance(ctx context.Context, host string, r CallOffMaintenanceRequest) (*PlannedMaintenance, error) {
	return call[PlannedMaintenance](ctx, c, http.MethodDelete, "/members/"+url.PathEscape(host)+"/maintenance-window", r)
}
