package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/cluster/guests"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/cluster/site/sitesync"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// recentContact is how long a request from a site counts as evidence that it is still running.
const recentContact = 5 * time.Minute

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

var TakeOverSite = declare(Declaration{
	Name: "take-over-site", Route: "POST /api/v1/sites/{name}/takeover", Summary: "Restore and start the guests of a lost site",
	Roles: admins, Confirm: "a site failover, which is safe only if the site is off,", Task: tasks.SiteFailover,
	Audit: logged("fail over", "began to fail over", "the guests of a site[, {site}]", opinfo.Data|opinfo.Exception),
}, func(c *call, q *console.SiteTakeoverRequest, out *console.SiteTakeover) (action, error) {
	t, err := c.Sites.Find(c.name)
	if err != nil {
		return nil, err
	}
	found, lastContact, err := c.Sites.Steps(c.ctx, &t, q.Guests, q.Before)
	if err != nil {
		return nil, err
	}
	steps := c.planFailover(c.r, &t, *q, found)
	var failures []string
	for _, step := range steps {
		if out.Guests = append(out.Guests, step.Taken); step.Error != "" {
			failures = append(failures, step.Guest+": "+step.Error)
		}
	}
	switch since := time.Since(lastContact); {
	case len(steps) == 0:
		return nil, console.Errorf(console.CodeRefused, "no copy has arrived from %s", t.Name)
	case len(failures) == len(steps) && !q.DryRun: // a dry run lists them, with the age of each copy
		return nil, console.Errorf(console.CodeRefused, "no guest can be failed over; %s", strings.Join(failures, "; "))
	case since < recentContact:
		c.warn(fmt.Sprintf("%s was still running %v ago: it contacted this site", t.Name, since.Round(time.Second)))
	}
	return func() error {
		for _, step := range steps {
			if step.Waits() && step.Older && !slices.Contains(q.AcceptOlder, step.Guest) {
				return console.Errorf(console.CodeNeedsConfirmation, "%s: %s. Repeat the site failover and accept the older copy (accept_older)", step.Guest, step.Warnings[0])
			}
		}
		return c.Sites.Failover(c.ctx, t, steps, q.Operator)
	}, c.Sites.CheckIdle(t.Name)
})

// planFailover plans a restore for each step, and sorts the steps into start order.
func (s *Server) planFailover(r *http.Request, t *site.Site, q console.SiteTakeoverRequest, found []sitesync.Step) (steps []sitesync.Step) {
	after, byName, intents := map[string][]string{}, map[string]sitesync.Step{}, map[string]site.Intent{}
	plans := map[string]guests.Plan{}
	for _, step := range found {
		var err error
		if step.Error == "" {
			plans[step.Guest], err = s.planCopy(r, q, step.From)
		}
		if d := plans[step.Guest].Found.Description; err != nil {
			step.Error = s.d.Guests().Sites.Explain(r.Context(), t, step, err.Error(), backupstore.IsDamage(err))
		} else if d != nil && step.Intent == "" && d.Stopped {
			step.Intent = site.Stopped
		}
		after[step.Guest], byName[step.Guest], intents[step.Guest] = nil, step, step.Intent
	}
	var candidates []site.Candidate
	for guest, starts := range site.Starts(intents) {
		step, p := byName[guest], plans[guest]
		if step.Error != "" {
			continue
		}
		p.Start, step.Stopped = starts, !starts
		if warnings, err := s.adaptToSite(r, q, &p); err != nil {
			step.Error = err.Error()
		} else {
			after[guest] = p.StartAfter
			candidates = append(candidates, site.Candidate{Guest: guest, Time: step.Time, Nets: p.Spec.Nets, Stopped: step.Stopped})
			warnings = slices.Concat(step.Warnings, warnings, s.planSettings(r.Context(), &p))
			step.Job, step.Warnings, step.Begin = p.ID, warnings, func(ctx context.Context) error { return s.beginSiteRestore(ctx, p) }
		}
		byName[guest] = step
	}
	for guest, why := range site.Conflicts(candidates, s.d.Config().Bridge) {
		byName[guest] = sitesync.Step{Taken: site.Taken{Guest: guest, Time: byName[guest].Time, Error: why}}
	}
	for _, guest := range site.StartOrder(after) {
		steps = append(steps, byName[guest])
	}
	return steps
}

// planCopy plans the restore of a site copy as a new guest.
func (s *Server) planCopy(r *http.Request, q console.SiteTakeoverRequest, from diskjobs.Origin) (p guests.Plan, err error) {
	if _, exists := s.d.Node().Guest(from.Guest); !exists {
		request := diskjobs.Request{Kind: hostinfo.JobRestore, Guest: from.Guest, From: from, Start: true, Operator: q.Operator}
		p, err = s.d.Guests().Restores.Plan(r.Context(), guests.RestoreOptions{Host: s.d.Name(), Connected: true, Request: request})
	}
	if err == nil && p.Spec == nil {
		err = errors.New("a guest with this name already exists here, and is left unchanged")
	}
	return p, err
}

// adaptToSite adapts a guest of another site to this one. The copy's description is untrusted: it can't choose a local
// bridge, or a file that a user could not name.
func (s *Server) adaptToSite(r *http.Request, q console.SiteTakeoverRequest, p *guests.Plan) (warnings []string, err error) {
	for i, n := range p.Spec.Nets {
		switch nic := &p.Spec.Nets[i]; {
		case q.Bridges[n.Network()] != "":
			err = nic.MoveToMapped(q.Bridges[n.Network()])
		case q.Bridges[n.Bridge] != "":
			err = nic.MoveTo(q.Bridges[n.Bridge])
		default:
			err = fmt.Errorf("map its bridge %s to a local bridge", textfmt.Shell(n.Bridge))
		}
		if err != nil {
			return nil, err
		}
	}
	p.Spec.UserFiles = true // another site has named them
	if pair, warnings := s.withReplica(r, *p); pair != nil {
		p.Spec = pair
		return warnings, nil
	}
	_, warnings, err = s.checkNew(r, p.Guest, p.Spec, p.Start)
	return warnings, err
}

// withReplica adds a second host to a guest that had only one at the other site, preferring hosts that answer and fit.
// It returns nil if the guest has a second host already, or no host is eligible.
func (s *Server) withReplica(r *http.Request, p guests.Plan) (best *raftstate.Spec, warnings []string) {
	for _, m := range s.d.Node().Members() {
		if len(p.Spec.Hosts) > 1 || best != nil && len(warnings) == 0 {
			break
		}
		if m.Role != pki.RoleHost || m.Name == p.Host {
			continue
		}
		spec := p.Spec.Clone()
		spec.Hosts = []string{p.Host, m.Name}
		_, found, err := s.checkNew(r, p.Guest, &spec, p.Start)
		if err != nil {
			continue
		}
		if _, err := s.d.Reports().Of(r.Context(), m.Name, reportTimeout); err != nil {
			found = append(found, "it has no replica until "+m.Name+" is back")
		}
		if best == nil || len(found) < len(warnings) {
			best, warnings = &spec, found
		}
	}
	return best, warnings
}

// beginSiteRestore starts a planned restore. It is called once the preceding guests' restores have ended.
func (s *Server) beginSiteRestore(ctx context.Context, p guests.Plan) error {
	// A guest that was restored before may have taken an address since the plan was made.
	if err := s.d.Guests().Register.CheckCreate(p.Guest, *p.Spec); err != nil {
		return err
	}
	if err := s.postObjective(ctx, p.Guest, availability.Objective{}, p.Operator); err != nil { // a former guest of that name may have left one
		return err
	}
	return s.d.Guests().Restores.Begin(ctx, p)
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
		}
	}
}
