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
	// Coverage is for how long a guest was protected in a month, and why not: GET /api/v1/coverage?month=2026-12. The month is one of the
	// calendar of the machine that is asked; from and to (RFC 3339) are its begin and end in another time zone.
	Coverage = availability.Coverage
	// Timeline is what became of a guest: GET /api/v1/guests/{name}/timeline?hours=24.
	Timeline = availability.Timeline
	// Story is the last change of a guest, for people: GET /api/v1/guests/{name}/story.
	Story = availability.Story
)

// Story tells of a guest's last change in a few sentences.
func (c *Client) Story(ctx context.Context, name string) (*Story, error) {
	return call[Story](ctx, c, http.MethodGet, "/guests/"+url.PathEscape(name)+"/story", nil)
}

// Coverage tells of all guests for how long they were protected in a month, as 2026-12, by the calendar of the caller; empty: the present one.
func (c *Client) Coverage(ctx context.Context, month string) ([]Coverage, error) {
	v := url.Values{"month": {month}}
	if from, to, err := availability.Month(month, time.Now()); err == nil { // else the member says what is wrong
		v = url.Values{"month": {from.Format("2006-01")}, "from": {from.Format(time.RFC3339)}, "to": {to.Format(time.RFC3339)}}
	}
	all, err := call[[]Coverage](ctx, c, http.MethodGet, "/coverage?"+v.Encode(), nil)
	if err != nil {
		return nil, err
	}
	return *all, nil
}

// Timeline tells what became of a guest in the last hours.
func (c *Client) Timeline(ctx context.Context, name string, hours int) (*Timeline, error) {
	return call[Timeline](ctx, c, http.MethodGet, "/guests/"+url.PathEscape(name)+"/timeline?hours="+strconv.Itoa(hours), nil)
}
