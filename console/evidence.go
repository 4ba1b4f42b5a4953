package console

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/pollux-ha/pollux/cluster/incident/evidence"
)

// Evidence is what the members' event logs prove of a guest's takeovers, switchovers and tests: GET /api/v1/guests/{name}/evidence?until=TIME.
type Evidence = evidence.Report

// Evidence joins the records of a guest's takeovers and tests, also of one that was deleted. With until it looks at those before that time only.
func (c *Client) Evidence(ctx context.Context, name string, until time.Time) (*Evidence, error) {
	q := EventQuery{Until: until}
	return call[Evidence](ctx, c, http.MethodGet, "/guests/"+url.PathEscape(name)+"/evidence?"+q.values().Encode(), nil)
}
