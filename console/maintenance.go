package console

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/pollux-ha/pollux/cluster/maintenance"
)

// MaintenanceRequest has the guests of a host leave it for planned work, and keeps them away until it is taken back:
// POST /api/v1/members/{name}/maintenance. It answers when no guest runs there any more, or after WaitSeconds with CodeTimeout; the host is in
// maintenance all the same, and its guests go on leaving.
type MaintenanceRequest struct {
	On   bool   `json:"on"`
	Note string `json:"note,omitempty"` // what is done there, for the others
	// Until, with On, is when it ends by itself; missing: it lasts until it is taken back.
	Until    time.Time `json:"until,omitzero"`
	Operator string    `json:"operator,omitempty"`
	Wait
	DryRun bool `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
	// Reset gives omitted settings their defaults. Otherwise they stay as they are.
	Reset bool `json:"reset,omitempty"`
}

// HostMaintenance is the answer.
type HostMaintenance struct {
	Host  string    `json:"host"`
	On    bool      `json:"on"`
	Until time.Time `json:"until,omitzero"`
	// Guests are those that have something on the host, and what becomes of each.
	Guests []GuestFate `json:"guests"`
	// Warnings name the backup plans that stop meanwhile.
	Warnings []string `json:"warnings,omitempty"`
}

// GuestFate is what becomes of a guest whose host is in maintenance.
type GuestFate = maintenance.GuestOutcome

// Maintenance is the planned work for which a host is left alone.
type Maintenance struct {
	Since time.Time `json:"since"`
	By    string    `json:"by,omitempty"`
	Note  string    `json:"note,omitempty"`
	Until time.Time `json:"until,omitzero"` // when it ends by itself; missing: it does not
}

// Maintain begins or ends maintenance of a host.
func (c *Client) Maintain(ctx context.Context, host string, r MaintenanceRequest) (*HostMaintenance, error) {
	return call[HostMaintenance](ctx, c, http.MethodPost, "/members/"+url.PathEscape(host)+"/maintenance", r)
}
