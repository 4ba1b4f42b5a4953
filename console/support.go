package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// Support is one member's part of a support bundle: GET /api/v1/members/{name}/support.
type Support = hostinfo.Support

// Support collects a member's version, configuration, logs and hardware, without secrets or guest data. It needs no quorum.
func (c *Client) Support(ctx context.Context, member string) (*Support, error) {
	return call[Support](ctx, c, http.MethodGet, "/members/"+url.PathEscape(member)+"/support", nil)
}

// GuestDataRequest is the body of POST /api/v1/guests/{name}/support.
type GuestDataRequest struct {
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// SupportGuestData collects a guest's screen, serial output and registers from its hosts. It is for administrators, and
// is logged.
func (c *Client) SupportGuestData(ctx context.Context, guest string, r GuestDataRequest) (*Support, error) {
	return call[Support](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(guest)+"/support", r)
}
