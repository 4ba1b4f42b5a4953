package console

import (
	"context"
	"net/http"
	"net/url"
)

// SetRestartDelayRequest sets how long a mirror waits for a silent primary: POST /api/v1/guests/{name}/restart-delay.
type SetRestartDelayRequest struct {
	RestartDelayMS uint32 `json:"restart_delay_ms"` // 1 second to 24 hours; 0: the default
	Operator       string `json:"operator,omitempty"`
	DryRun         bool   `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
}

// SetRestartDelay sets how long a mirror waits for a silent primary before it restarts the guest.
func (c *Client) SetRestartDelay(ctx context.Context, name string, r SetRestartDelayRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/restart-delay", r)
}
