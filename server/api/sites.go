package api

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/vmm/cpu"
)

func (s *Server) sites(*http.Request) (any, error) {
	all := s.d.Guests().Sites.Status(time.Now())
	for i := range all {
		all[i].Revision = revisionOf(all[i].Settings)
	}
	return all, nil
}

var SetSite = declare(Declaration{
	Name: "set-site", Route: "POST /api/v1/sites", Summary: "Add a site, or change its settings",
	Roles: admins, Level: 3, Secret: true,
	Audit: logged("set up", "set up", "a site", 0),
	Aliases: aliases{
		"accept-site":  logged("accept", "accepted", "copies from the site {site}", opinfo.Exception),
		"send-to-site": logged("send", "began to send", "copies to the site {site}", opinfo.Data|opinfo.Exception),
	},
	replaces: resourceOf(func(c *call, q *console.SetSiteRequest) state {
		c.watch(site.Kind, q.Name)
		switch t, err := c.Sites.Find(q.Name); {
		case err != nil:
			return absent
		case t.To == nil && q.To != nil, t.From == nil && q.From != nil: // the check refuses the opposite direction
			return state{revision: revisionOf(t.Settings)}
		default:
			return state{revisionOf(t.Settings), t.Settings}
		}
	}),
}, func(c *call, q *console.SetSiteRequest, out *console.SiteSet) (action, error) {
	if err := cmp.Or(invalid(q.Complete()), c.d.Node().CheckLevel(q.Level())); err != nil {
		return nil, err
	}
	if out.SiteSettings = q.SiteSettings; q.To != nil {
		t, err := c.Sites.CheckSend(c.ctx, q.SiteSettings, q.Token)
		return func() error { return c.Sites.Send(c.ctx, t, q.Operator) }, err
	}
	if old := c.Sites.Retention(q.Name); q.From.Shortens(old) { // as when only a new token is wanted
		if warning := c.shortens("", "the copies from site "+q.Name, old.RetentionText(), q.From.RetentionText()); !q.AllowDeletion {
			return nil, needsConsent(warning)
		}
	}
	if _, err := cpu.ParsePolicy(q.From.CPU); err != nil {
		return nil, invalid(errdefs.At("cpu", err))
	}
	t, err := c.Sites.CheckAccept(c.ctx, q.SiteSettings)
	if q.KeepToken {
		_, missing := c.Sites.Find(q.Name)
		return func() error { return c.Sites.Reconfigure(c.ctx, t, q.Operator) }, cmp.Or(missing, err)
	}
	return func() (err error) {
		out.Token, err = c.Sites.Accept(c.ctx, t, q.Operator)
		return err
	}, err
})

var RemoveSite = declare(Declaration{
	Name: "remove-site", Route: "DELETE /api/v1/sites/{name}", Summary: "Remove a site",
	Roles: admins,
	Audit: logged("remove", "removed", "a site[, {site}]", 0),
}, func(c *call, _ *console.SiteOrder, out *[]console.Site) (action, error) {
	t, err := c.Sites.Find(c.name)
	if t.To != nil {
		c.reduces("", "stopped sending copies to site "+t.Name)
	}
	return c.changeSite(out, c.Sites.Remove, t), err
})

var RevokeSite = declare(Declaration{
	Name: "revoke-site", Route: "POST /api/v1/sites/{name}/revoke", Summary: "Revoke a site's token",
	Roles: admins,
	Audit: logged("revoke", "revoked", "the token of a site[, {site}]", 0),
}, func(c *call, _ *console.SiteOrder, out *[]console.Site) (action, error) {
	t, err := c.Sites.CheckRevoke(c.name)
	return c.changeSite(out, c.Sites.Revoke, t), err
})

// changeSite is an action that responds with all sites.
func (c *call) changeSite(out *[]console.Site, change func(context.Context, site.Site, string) error, t site.Site) action {
	*out = c.Sites.Status(time.Now())
	return func() error {
		err := change(c.ctx, t, c.operator)
		*out = c.Sites.Status(time.Now())
		return err
	}
}

// sites adds the metrics of sent and received site copies.
func (e *exposition) sites(all []site.Status) {
	for _, t := range all {
		direction := "to"
		if t.From != nil {
			direction = "from"
		}
		for _, c := range t.Copies {
			e.boolGauge("pollux_site_copy_overdue", c.Overdue, t.Name, direction, c.Guest)
			if !c.Time.IsZero() {
				e.gauge("pollux_site_copy_timestamp_seconds", float64(c.Time.Unix()), t.Name, direction, c.Guest)
			}
			if c.Standby == nil {
				continue
			}
			e.boolGauge("pollux_site_standby_ready", c.Standby.Ready(), t.Name, direction, c.Guest)
			if !c.Standby.Time.IsZero() {
				e.gauge("pollux_site_standby_timestamp_seconds", float64(c.Standby.Time.Unix()), t.Name, direction, c.Guest)
			}
		}
	}
}
