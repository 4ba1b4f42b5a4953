package console

import (
	"context"
	"net/http"
	"net/url"
)

// SetSwitchControlRequest says whether a guest may speak to switches as one of them, on all its network cards: POST /api/v1/guests/{name}/switch-control.
type SetSwitchControlRequest struct {
	SwitchControl bool   `json:"switch_control"`
	Operator      string `json:"operator,omitempty"`
	DryRun        bool   `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
}

// SetSwitchControl says whether a guest may speak to switches as one of them.
func (c *Client) SetSwitchControl(ctx context.Context, name string, r SetSwitchControlRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/switch-control", r)
}
