package console

import (
	"context"
	"net/http"
	"net/url"
)

// SetStopRequest says how long a guest may take to shut down: POST /api/v1/guests/{name}/stop-timeout.
type SetStopRequest struct {
	// StopMS is as in the guest's spec: from the power button to force, in milliseconds; 0: what the host's configuration says.
	StopMS   uint32 `json:"stop_ms"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
}

// SetStartAfterRequest says which guests a guest starts after: POST /api/v1/guests/{name}/start-after.
type SetStartAfterRequest struct {
	StartAfter []string `json:"start_after"` // all of them; none: it waits for nobody
	Operator   string   `json:"operator,omitempty"`
	DryRun     bool     `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
}

// SetStop says how long a guest may take to shut down.
func (c *Client) SetStop(ctx context.Context, name string, r SetStopRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/stop-timeout", r)
}

// SetStartAfter says which guests a guest starts after.
func (c *Client) SetStartAfter(ctx context.Context, name string, r SetStartAfterRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/start-after", r)
}
