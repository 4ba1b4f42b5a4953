package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/placement"
)

type (
	// Rule says where a guest of the pool may be. The empty one allows all hosts.
	Rule = placement.Rule
	// Forecast says whether there is room for new copies after the loss of one more host.
	Forecast = placement.Forecast
	// HostLoss is a host in a forecast, with what its loss would leave.
	HostLoss = placement.Loss
	// PlacementStep is one thing that is done about a guest of the pool, and why.
	PlacementStep = placement.Step
)

// Placement is the answer to GET /api/v1/placement.
type Placement struct {
	// On says that the steps are carried out. Otherwise they are advice.
	On bool `json:"on"`
	// PatienceSeconds is for how long a host that is away is waited for, and how long a guest is left alone after it has changed hosts or roles.
	PatienceSeconds float64  `json:"patience_seconds"`
	Revision        string   `json:"revision,omitempty"` // of its settings
	Forecast        Forecast `json:"forecast"`
	// Steps are what is done from now on unless something else happens, the next one first. More says that further ones follow.
	Steps []PlacementStep `json:"steps"`
	More  bool            `json:"more,omitempty"`
	// Waits says what holds steps back now.
	Waits []string `json:"waits,omitempty"`
	// Unknown says why there are neither a forecast nor steps, in the answer to an order.
	Unknown string `json:"unknown,omitempty"`
}

// PlacementRequest has the cluster carry the steps out, or only advise: POST /api/v1/placement. The answer is a Placement.
type PlacementRequest struct {
	On              bool    `json:"on"`
	PatienceSeconds float64 `json:"patience_seconds,omitempty"` // 0: as it is
	Operator        string  `json:"operator,omitempty"`
	DryRun          bool    `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
}

// GuestPlacementRequest puts a guest into the pool, or takes it out: POST /api/v1/guests/{name}/placement.
type GuestPlacementRequest struct {
	// Pool changes its rule; missing: its hosts are fixed as they are.
	Pool     *Rule  `json:"pool,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
	// Reset gives omitted settings their defaults. Otherwise they stay as they are.
	Reset bool `json:"reset,omitempty"`
}

// Placement tells what each loss of a host would leave, and what would be done about the guests of the pool.
func (c *Client) Placement(ctx context.Context) (*Placement, error) {
	return call[Placement](ctx, c, http.MethodGet, "/placement", nil)
}

// SetPlacement switches placement on or off.
func (c *Client) SetPlacement(ctx context.Context, r PlacementRequest) (*Placement, error) {
	return call[Placement](ctx, c, http.MethodPost, "/placement", r)
}

// SetGuestPlacement says who chooses a guest's hosts.
func (c *Client) SetGuestPlacement(ctx context.Context, name string, r GuestPlacementRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/placement", r)
}
