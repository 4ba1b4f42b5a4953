package console

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/cluster/availability"
)

type (
	// Coverage is how long a guest was protected in a month, and the causes of the gaps: GET
	// /api/v1/coverage?month=2026-12. The month is in the member's time zone, unless from and to (RFC 3339) give its
	// bounds in another.
	Coverage = availability.Coverage
	// Timeline is a guest's recent state history: GET /api/v1/guests/{name}/timeline?hours=24.
	Timeline = availability.Timeline
	// Story is a readable summary of a guest's last change: GET /api/v1/guests/{name}/story.
	Story = availability.Story
)

// Story returns a summary of a guest's last change.
func (c *Client) Story(ctx context.Context, name string) (*Story, error) {
	return call[Story](ctx, c, http.MethodGet, "/guests/"+url.PathEscape(name)+"/story", nil)
}

// Coverage returns how long each guest was protected in a month, such as 2026-12, in the caller's time zone. An empty
// month means the current one.
func (c *Client) Coverage(ctx context.Context, month string) ([]Coverage, error) {
	v := url.Values{"month": {month}}
	if from, to, err := availability.Month(month, time.Now()); err == nil { // otherwise the member reports the error
		v = url.Values{"month": {from.Format("2006-01")}, "from": {from.Format(time.RFC3339)}, "to": {to.Format(time.RFC3339)}}
	}
	all, err := call[[]Coverage](ctx, c, http.MethodGet, "/coverage?"+v.Encode(), nil)
	if err != nil {
		return nil, err
	}
	return *all, nil
}

// Timeline returns a guest's state history for the given number of hours.
func (c *Client) Timeline(ctx context.Context, name string, hours int) (*Timeline, error) {
	return call[Timeline](ctx, c, http.MethodGet, "/guests/"+url.PathEscape(name)+"/timeline?hours="+strconv.Itoa(hours), nil)
}
