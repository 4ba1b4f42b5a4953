package console

import (
	"context"
	"net/http"
	"net/url"
)

// RebootRequest shuts a guest down and starts it again: POST /api/v1/guests/{name}/reboot.
type RebootRequest struct {
	Operator string `json:"operator,omitempty"`
	Wait
	DryRun bool `json:"dry_run,omitempty"`
}

// Reboot shuts a guest down and starts it again, with its pending hardware changes.
func (c *Client) Reboot(ctx context.Context, name string, r RebootRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/reboot", r)
}
