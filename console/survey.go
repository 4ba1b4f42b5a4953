package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// SurveyRequest collects the facts about a host that are needed to decide whether it and the receiving host can protect
// guests: POST /api/v1/members/{name}/survey. It writes a little to the host's disk to measure its speed.
type SurveyRequest struct {
	// ClockOnly only compares the two hosts' clocks.
	ClockOnly bool `json:"clock_only,omitempty"`
	// Brief skips the slow parts: the disk test and the clock comparison.
	Brief    bool   `json:"brief,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Survey is the response to a SurveyRequest.
type Survey = hostinfo.Survey

// LinkRequest makes the receiving host measure one of its replication links to another host: POST
// /api/v1/members/{name}/link. The link is loaded for tens of milliseconds at a time.
type LinkRequest struct {
	Link     int    `json:"link"` // from 0, in the order of replication_addresses
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// LinkGauge is the response to a LinkRequest. A dead link is a result, not an error.
type LinkGauge = hostinfo.LinkGauge

// Survey collects facts about a host.
func (c *Client) Survey(ctx context.Context, host string, r SurveyRequest) (*Survey, error) {
	return call[Survey](ctx, c, http.MethodPost, "/members/"+url.PathEscape(host)+"/survey", r)
}

// GaugeLink measures a link from the connected host to another.
func (c *Client) GaugeLink(ctx context.Context, host string, r LinkRequest) (*LinkGauge, error) {
	return call[LinkGauge](ctx, c, http.MethodPost, "/members/"+url.PathEscape(host)+"/link", r)
}
