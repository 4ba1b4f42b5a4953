package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// SetPoweroffRequest sets what happens when a guest powers itself off: POST /api/v1/guests/{name}/on-poweroff.
type SetPoweroffRequest struct {
	OnPoweroff raftstate.PoweroffPolicy `json:"on_poweroff"` // "stop" or "restart"
	Operator   string                   `json:"operator,omitempty"`
	DryRun     bool                     `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
}

// SetPoweroff sets what happens when a guest powers itself off.
func (c *Client) SetPoweroff(ctx context.Context, name string, r SetPoweroffRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/on-poweroff", r)
}
