package console

import (
	"context"
	"net/http"
	"net/url"
)

// SetSwitchControlRequest sets whether a guest may send switch control frames on any of its NICs: POST
// /api/v1/guests/{name}/switch-control.
type SetSwitchControlRequest struct {
	SwitchControl bool   `json:"switch_control"`
	Operator      string `json:"operator,omitempty"`
	DryRun        bool   `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
}

// SetSwitchControl sets whether a guest may send switch control frames.
func (c *Client) SetSwitchControl(ctx context.Context, name string, r SetSwitchControlRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/switch-control", r)
}
