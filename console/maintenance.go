package console

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/pollux-ha/pollux/cluster/maintenance"
)

// MaintenanceRequest evacuates a host for planned work and keeps guests off it until maintenance ends: POST
// /api/v1/members/{name}/maintenance. It responds when no guest runs there any more, or with CodeTimeout after
// WaitSeconds, in which case the host is still in maintenance and the evacuation continues.
type MaintenanceRequest struct {
	On   bool   `json:"on"`
	Note string `json:"note,omitempty"` // describes the work for other operators
	// Until, with On, is when maintenance ends automatically. If zero, it lasts until it is turned off.
	Until    time.Time `json:"until,omitzero"`
	Operator string    `json:"operator,omitempty"`
	Wait
	DryRun bool `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
	// Reset gives omitted settings their defaults. Otherwise they stay as they are.
	Reset bool `json:"reset,omitempty"`
}

// HostMaintenance is the response to a MaintenanceRequest.
type HostMaintenance struct {
	Host  string    `json:"host"`
	On    bool      `json:"on"`
	Until time.Time `json:"until,omitzero"`
	// Guests has the outcome for each guest with a copy on the host.
	Guests []GuestFate `json:"guests"`
	// Warnings name the backup plans that stop meanwhile.
	Warnings []string `json:"warnings,omitempty"`
}

// GuestFate is the outcome for a guest whose host is in maintenance.
type GuestFate = maintenance.GuestOutcome

// Maintenance describes a host's current maintenance.
type Maintenance struct {
	Since time.Time `json:"since"`
	By    string    `json:"by,omitempty"`
	Note  string    `json:"note,omitempty"`
	Until time.Time `json:"until,omitzero"` // when it ends automatically; zero: never
}

// Maintain begins or ends maintenance of a host.
func (c *Client) Maintain(ctx context.Context, host string, r MaintenanceRequest) (*HostMaintenance, error) {
	return call[HostMaintenance](ctx, c, http.MethodPost, "/members/"+url.PathEscape(host)+"/maintenance", r)
}
