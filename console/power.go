package console

import (
	"context"
	"net/http"
	"net/url"
)

// SetStopRequest sets how long a guest may take to shut down: POST /api/v1/guests/{name}/stop-timeout.
type SetStopRequest struct {
	// StopMS is the time from the power button to a forced stop, in milliseconds, as in the guest's spec. 0 uses the
	// host's configuration.
	StopMS   uint32 `json:"stop_ms"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
}

// SetStartAfterRequest sets which guests a guest starts after: POST /api/v1/guests/{name}/start-after.
type SetStartAfterRequest struct {
	StartAfter []string `json:"start_after"` // the complete list; empty: no dependencies
	Operator   string   `json:"operator,omitempty"`
	DryRun     bool     `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
}

// SetStop sets how long a guest may take to shut down.
func (c *Client) SetStop(ctx context.Context, name string, r SetStopRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/stop-timeout", r)
}

// SetStartAfter sets which guests a guest starts after.
func (c *Client) SetStartAfter(ctx context.Context, name string, r SetStartAfterRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/start-after", r)
}
