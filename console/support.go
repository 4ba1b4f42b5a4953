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
