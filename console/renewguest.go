package console

import (
	"context"
	"net/http"
	"net/url"
)

// RenewGuestRequest replaces a guest's replica with one that runs the version now installed on its host: POST
// /api/v1/guests/{name}/renew. The guest is unprotected until the new replica is synced, and the response waits for
// that.
type RenewGuestRequest struct {
	Operator string `json:"operator,omitempty"`
	Wait
	DryRun bool `json:"dry_run,omitempty"`
}

// RenewGuest replaces a guest's replica by one of the installed version.
func (c *Client) RenewGuest(ctx context.Context, name string, r RenewGuestRequest) (*Guest, error) {
	return call[Guest](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/renew", r)
}
