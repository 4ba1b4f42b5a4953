package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// SetPanicRequest sets what happens when a guest crashes: POST /api/v1/guests/{name}/on-panic.
type SetPanicRequest struct {
	OnPanic  raftstate.PanicPolicy `json:"on_panic"` // "restart", "stop" or "keep"
	Operator string                `json:"operator,omitempty"`
	DryRun   bool                  `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
}

// SetPanic sets what happens when a guest crashes.
func (c *Client) SetPanic(ctx context.Context, name string, r SetPanicRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/on-panic", r)
}
