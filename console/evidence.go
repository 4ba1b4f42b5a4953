package console

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/pollux-ha/pollux/cluster/incident/evidence"
)

// Evidence is what the members' event logs prove about a guest's failovers, switchovers and tests: GET
// /api/v1/guests/{name}/evidence?until=TIME.
type Evidence = evidence.Report

// Evidence collects the records of a guest's failovers and tests, even if the guest was deleted. A nonzero until limits
// it to earlier records.
func (c *Client) Evidence(ctx context.Context, name string, until time.Time) (*Evidence, error) {
	q := EventQuery{Until: until}
	return call[Evidence](ctx, c, http.MethodGet, "/guests/"+url.PathEscape(name)+"/evidence?"+q.values().Encode(), nil)
}
