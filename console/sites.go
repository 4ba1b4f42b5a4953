package console

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/pollux-ha/pollux/cluster/site"
)

type (
	// Site is another cluster that this one sends copies of guests to, or takes copies from.
	Site = site.Status
	// SiteSettings is the configuration of a site.
	SiteSettings = site.Settings
	// SiteTo configures how copies are sent.
	SiteTo = site.To
	// SiteFrom configures how copies are kept.
	SiteFrom = site.From
	// SiteStandby is the state of a guest's standby disks.
	SiteStandby = site.Standby
	// SiteMapping gives another site's guests local networks, storage and CPU.
	SiteMapping = site.Mapping
	// SiteMoveStatus is the progress of a planned move.
	SiteMoveStatus = site.Move
	// SiteMovePhase is how far it has got.
	SiteMovePhase = site.Phase
	// SiteTest is the report of a site test, and SiteTestedGuest a guest's part in it.
	SiteTest        = site.Test
	SiteTestedGuest = site.TestedGuest
	// SiteTestSchedule schedules site tests.
	SiteTestSchedule = site.TestPlan
)

// SetSiteRequest adds a site, or changes its settings: POST /api/v1/sites. With From, the host that handles the request
// receives the copies.
type SetSiteRequest struct {
	SiteSettings
	// AllowDeletion confirms that From keeps copies for fewer periods than before.
	AllowDeletion bool `json:"allow_deletion,omitempty"`
	// Token, with To, is the token that the other site issued. If empty, the current one is kept.
	Token string `json:"token,omitempty"`
	// KeepToken, with From, changes only the settings of an existing site.
	KeepToken bool   `json:"keep_token,omitempty"`
	Operator  string `json:"operator,omitempty"`
	DryRun    bool   `json:"dry_run,omitempty"`
	// Revision, if set, is the one that the change is based on. If it is no longer current, the error has CodeOutdated.
	Revision string `json:"revision,omitempty"`
	// Reset gives omitted settings their defaults. Otherwise they stay as they are.
	Reset bool `json:"reset,omitempty"`
}

// SiteSet is the response to a SetSiteRequest.
type SiteSet struct {
	SiteSettings
	// Token, with From, is for the other site. It is returned only once.
	Token string `json:"token,omitempty"`
}

// SiteOrder is the body of site operations that are fully specified by their route.
type SiteOrder struct {
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// SiteTakeoverRequest restores and starts the guests of a site: POST /api/v1/sites/{name}/takeover, on the host with
// the copies. It does not wait.
type SiteTakeoverRequest struct {
	// Bridges maps the guests' bridges to local ones, in addition to the site's settings.
	Bridges map[string]string `json:"bridges,omitempty"`
	Guests  []string          `json:"guests,omitempty"` // empty: all
	// Before excludes copies that arrived after this time.
	Before time.Time `json:"before,omitzero"`
	// AcceptOlder names the guests that may be restored from an older copy because a newer one is damaged. A dry run marks them.
	AcceptOlder []string `json:"accept_older,omitempty"`
	// Force fails over although the site is still sending to standby disks.
	Force bool `json:"force,omitempty"`
	// Confirm is the site's name. With it the operator asserts that the site is down.
	Confirm  string `json:"confirm,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// SiteTakeover describes what a site failover does, or would do.
type SiteTakeover struct {
	Guests   []site.Taken `json:"guests"` // in their order
	Warnings []string     `json:"warnings,omitempty"`
}

// SiteMoveRequest moves the guests to the site that has their standby disks: POST /api/v1/sites/{name}/move, on a host of
// the site where they run. It does not wait: Site.Move has the progress.
type SiteMoveRequest struct {
	// Prepare only begins to send the guests back to a site that they have failed over from.
	Prepare bool `json:"prepare,omitempty"`
	// Confirm is the site's name.
	Confirm  string `json:"confirm,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// SiteMove describes what a move does, or would do.
type SiteMove struct {
	Guests []string `json:"guests"`
	// Link is the name of the Site that reports the move, and Address is where the disks are sent.
	Link     string   `json:"link"`
	Address  string   `json:"address"`
	Warnings []string `json:"warnings,omitempty"`
}

// SiteTestRequest boots another site's guests from their standby disks on an isolated network, and probes them: POST
// /api/v1/sites/{name}/test, on the host with the copies. It does not wait: Site.Test has the report.
type SiteTestRequest struct {
	Guests   []string `json:"guests,omitempty"` // empty: those that a site failover would start
	Operator string   `json:"operator,omitempty"`
	DryRun   bool     `json:"dry_run,omitempty"`
}

// SiteTestPlan describes what a site test does, or would do.
type SiteTestPlan struct {
	ID string `json:"id,omitempty"`
	// Link is the name of the Site that reports the test.
	Link   string            `json:"link"`
	Guests []SiteTestedGuest `json:"guests"` // in start order
}

// TestSite begins a site test.
func (c *Client) TestSite(ctx context.Context, name string, r SiteTestRequest) (*SiteTestPlan, error) {
	return call[SiteTestPlan](ctx, c, http.MethodPost, "/sites/"+url.PathEscape(name)+"/test", r)
}

// MoveToSite begins a planned move.
func (c *Client) MoveToSite(ctx context.Context, name string, r SiteMoveRequest) (*SiteMove, error) {
	return call[SiteMove](ctx, c, http.MethodPost, "/sites/"+url.PathEscape(name)+"/move", r)
}

// CancelSiteMove gives up a planned move, and lists the sites.
func (c *Client) CancelSiteMove(ctx context.Context, name string, r SiteOrder) (*[]Site, error) {
	return call[[]Site](ctx, c, http.MethodDelete, "/sites/"+url.PathEscape(name)+"/move", r)
}

// Sites lists the other sites, with the newest copy of each guest.
func (c *Client) Sites(ctx context.Context) ([]Site, error) {
	all, err := call[[]Site](ctx, c, http.MethodGet, "/sites", nil)
	if err != nil {
		return nil, err
	}
	return *all, nil
}

// SetSite adds a site, or changes its settings.
func (c *Client) SetSite(ctx context.Context, r SetSiteRequest) (*SiteSet, error) {
	return call[SiteSet](ctx, c, http.MethodPost, "/sites", r)
}

// RevokeSite revokes the token with which a site uploads copies, and lists the sites.
func (c *Client) RevokeSite(ctx context.Context, name string, r SiteOrder) (*[]Site, error) {
	return call[[]Site](ctx, c, http.MethodPost, "/sites/"+url.PathEscape(name)+"/revoke", r)
}

// RemoveSite removes a site, and lists the others. No file is deleted.
func (c *Client) RemoveSite(ctx context.Context, name string, r SiteOrder) (*[]Site, error) {
	return call[[]Site](ctx, c, http.MethodDelete, "/sites/"+url.PathEscape(name), r)
}

// TakeOverSite restores and starts the guests of a site.
func (c *Client) TakeOverSite(ctx context.Context, name string, r SiteTakeoverRequest) (*SiteTakeover, error) {
	return call[SiteTakeover](ctx, c, http.MethodPost, "/sites/"+url.PathEscape(name)+"/takeover", r)
}
