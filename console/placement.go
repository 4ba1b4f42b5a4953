package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/placement"
)

type (
	// Rule restricts the hosts of a guest in the pool. The empty rule allows all hosts.
	Rule = placement.Rule
	// Forecast reports whether there is capacity for new copies after the loss of one more host.
	Forecast = placement.Forecast
	// HostLoss is a host in a forecast, with what its loss would leave.
	HostLoss = placement.Loss
	// PlacementStep is one action on a guest in the pool, with its reason.
	PlacementStep = placement.Step
)

// Placement is the response to GET /api/v1/placement.
type Placement struct {
	// On is true if the steps are carried out. Otherwise they are only advice.
	On bool `json:"on"`
	// PatienceSeconds is how long to wait for an absent host, and the cooldown after a guest has changed hosts or
	// roles.
	PatienceSeconds float64  `json:"patience_seconds"`
	Revision        string   `json:"revision,omitempty"` // of its settings
	Forecast        Forecast `json:"forecast"`
	// Steps are the planned actions in order, assuming that nothing else happens. More is true if the list is
	// truncated.
	Steps []PlacementStep `json:"steps"`
	More  bool            `json:"more,omitempty"`
	// Waits lists what currently blocks steps.
	Waits []string `json:"waits,omitempty"`
	// Unknown, in the response to an operation, is the reason why there is no forecast and there are no steps.
	Unknown string `json:"unknown,omitempty"`
}

// PlacementRequest turns automatic placement on, or makes it advisory: POST /api/v1/placement. The response is a
// Placement.
type PlacementRequest struct {
	On              bool    `json:"on"`
	PatienceSeconds float64 `json:"patience_seconds,omitempty"` // 0: unchanged
	Operator        string  `json:"operator,omitempty"`
	DryRun          bool    `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
}

// GuestPlacementRequest puts a guest into the pool, or takes it out: POST /api/v1/guests/{name}/placement.
type GuestPlacementRequest struct {
	// Pool changes the guest's rule. If nil, the guest is pinned to its current hosts.
	Pool     *Rule  `json:"pool,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
	// Reset gives omitted settings their defaults. Otherwise they stay as they are.
	Reset bool `json:"reset,omitempty"`
}

// Placement returns the forecast for the loss of each host, and the planned steps for guests in the pool.
func (c *Client) Placement(ctx context.Context) (*Placement, error) {
	return call[Placement](ctx, c, http.MethodGet, "/placement", nil)
}

// SetPlacement switches placement on or off.
func (c *Client) SetPlacement(ctx context.Context, r PlacementRequest) (*Placement, error) {
	return call[Placement](ctx, c, http.MethodPost, "/placement", r)
}

// SetGuestPlacement puts a guest into the pool, or takes it out.
func (c *Client) SetGuestPlacement(ctx context.Context, name string, r GuestPlacementRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/placement", r)
}
