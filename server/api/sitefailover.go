package api

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/cluster/guests"
	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/placement/admission"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/cluster/site/sitesync"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// recentContact is how long a request from a site counts as evidence that it is still running.
const recentContact = 5 * time.Minute

// maxParallelPlans limits how many guests of a site failover are checked at once.
const maxParallelPlans = 8

var TakeOverSite = declare(Declaration{
	Name: "take-over-site", Route: "POST /api/v1/sites/{name}/takeover", Summary: "Restore and start the guests of a lost site",
	Roles: admins, Confirm: "a site failover, which is safe only if the site is off,", Task: tasks.SiteFailover,
	Audit: logged("fail over", "began to fail over", "the guests of a site[, {site}]", opinfo.Data|opinfo.Exception),
}, func(c *call, q *console.SiteTakeoverRequest, out *console.SiteTakeover) (action, error) {
	t, err := c.Sites.Directed(c.name, false)
	if err != nil {
		return nil, err
	}
	if t.From != nil && !q.Force && !q.DryRun && c.Sites.StillSends(c.ctx, &t) {
		return nil, console.Errorf(console.CodeRefused, "%s is still sending, so its guests would run twice and lose their last writes: "+
			"run `pollux site move` there instead. --force fails over anyway", c.name)
	}
	found, err := c.Sites.Steps(c.ctx, &t, q.Guests, q.Before)
	if err != nil {
		return nil, err
	}
	mapping := t.From.Mapping
	mapping.Bridges = map[string]string{}
	maps.Copy(mapping.Bridges, t.From.Bridges)
	maps.Copy(mapping.Bridges, q.Bridges)
	steps := c.planFailover(c.r, &t, mapping, found, q.Operator)
	var failures []string
	for _, step := range steps {
		if step.Obstacle != "" {
			step.Warnings = append(step.Warnings, step.Obstacle)
		}
		if out.Guests = append(out.Guests, step.Taken); step.Error != "" {
			failures = append(failures, step.Guest+": "+step.Error)
		}
	}
	switch since := time.Since(c.Sites.LastContact(&t)); {
	case len(steps) == 0:
		return nil, console.Errorf(console.CodeRefused, "no copy has arrived from %s", t.Name)
	case len(failures) == len(steps) && !q.DryRun: // a dry run lists them, with the age of each copy
		return nil, console.Errorf(console.CodeRefused, "no guest can be failed over; %s", strings.Join(failures, "; "))
	case since < recentContact && (q.DryRun || q.Force || !t.From.Standby): // otherwise it has just been found silent
		c.warn(fmt.Sprintf("%s was still running %v ago: it contacted this site", t.Name, since.Round(time.Second)))
	}
	return func() error {
		for _, step := range steps {
			if step.Waits() && step.Older && !slices.Contains(q.AcceptOlder, step.Guest) {
				return console.Errorf(console.CodeNeedsConfirmation, "%s: %s. Repeat the site failover and accept the older copy (accept_older)", step.Guest, step.Warnings[0])
			}
		}
		t.Move = ""
		return c.Sites.Failover(c.ctx, t, steps, q.Operator)
	}, c.Sites.CheckIdle(t.Name)
})

// planFailover plans a restore for each step, and sorts the steps into start order.
func (s *Server) planFailover(r *http.Request, t *site.Site, m site.Mapping, found []sitesync.Step, operator string) (steps []sitesync.Step) {
	found, plans := slices.Clone(found), make([]guests.Plan, len(found))
	eachStep := func(do func(*sitesync.Step, *guests.Plan)) {
		var checks errgroup.Group
		checks.SetLimit(maxParallelPlans)
		for i := range found {
			if found[i].Error == "" {
				checks.Go(func() error { do(&found[i], &plans[i]); return nil })
			}
		}
		_ = checks.Wait() // the steps have their errors
	}
	eachStep(func(step *sitesync.Step, p *guests.Plan) {
		var err error
		switch *p, err = s.planCopy(r, t, m, step.From, operator); {
		case err != nil && step.Standby:
			step.Error = err.Error()
		case err != nil:
			step.Error = s.d.Guests().Sites.Explain(r.Context(), t, *step, err.Error(), backupstore.IsDamage(err))
		case step.Intent == "" && p.Found.Description != nil && p.Found.Description.Stopped:
			step.Intent = site.Stopped
		}
	})
	intents := map[string]site.Intent{}
	for _, step := range found {
		intents[step.Guest] = step.Intent
	}
	starts := site.Starts(intents)
	eachStep(func(step *sitesync.Step, p *guests.Plan) {
		p.Start, step.Stopped = starts[step.Guest], !starts[step.Guest]
		if err := s.adaptToSite(r, m, step, p); err != nil {
			step.Error = err.Error()
		}
		if a, _ := s.d.Node().Guest(p.Guest); p.Spec == nil {
			step.Spec = a.Spec
		} else {
			step.Spec = *p.Spec
		}
		step.Job, step.Begin = p.ID, func(ctx context.Context) error { return s.beginSiteRestore(ctx, *p) }
	})
	after, index := map[string][]string{}, map[string]int{}
	var candidates []site.Candidate
	for i, step := range found {
		if after[step.Guest], index[step.Guest] = plans[i].StartAfter, i; step.Error == "" && plans[i].Spec != nil {
			candidates = append(candidates, site.Candidate{Guest: step.Guest, Time: step.Time, Nets: plans[i].Spec.Nets, Stopped: step.Stopped})
		}
	}
	for guest, why := range site.Conflicts(candidates, s.d.Config().Bridge) {
		found[index[guest]] = sitesync.Step{Taken: site.Taken{Guest: guest, Time: found[index[guest]].Time, Error: why}}
	}
	spare, known := sensors.ReadMemory("/proc").Spare()
	for _, guest := range site.StartOrder(after) {
		step, p := found[index[guest]], plans[index[guest]]
		if step.Error == "" && p.Start && known && p.Found.Description != nil {
			need := p.Found.Description.Spec.MemoryBytes
			if need > spare {
				step.Obstacle = fmt.Sprintf("it needs %s of memory, and %s has %s left after the guests before it", admission.Size(need), s.d.Name(), admission.Size(spare))
			}
			spare -= min(spare, need)
		}
		steps = append(steps, step)
	}
	return steps
}

// planCopy plans the restore of a site copy: as a new guest, or over the one that stayed here when it went to that site.
func (s *Server) planCopy(r *http.Request, t *site.Site, m site.Mapping, from diskjobs.Origin, operator string) (p guests.Plan, err error) {
	w := guests.RestoreOptions{Host: s.d.Name(), Connected: true}
	w.Request = diskjobs.Request{Kind: hostinfo.JobRestore, Guest: from.Guest, From: from, Start: true, StorageMap: m.Storage, Operator: operator}
	a, exists := s.d.Node().Guest(from.Guest)
	if exists {
		parked, unsaved := s.d.Guests().Sites.Parked(t, &a)
		if !parked {
			return p, sitesync.ErrExists
		}
		w.NoUndo = !unsaved && s.d.Guests().Catalog.CheckDiscard(a.Guest) == nil
	}
	if p, err = s.d.Guests().Restores.Plan(r.Context(), w); err == nil && (p.Spec == nil) != exists {
		err = sitesync.ErrExists
	}
	return p, err
}

// adaptToSite adapts a guest of another site to this one. The copy's description is untrusted: it can't choose a local
// bridge, or a file that a user could not name. A guest that returns keeps the settings that it has here.
func (s *Server) adaptToSite(r *http.Request, m site.Mapping, step *sitesync.Step, p *guests.Plan) (err error) {
	if p.Spec == nil {
		if a, _ := s.d.Node().Guest(p.Guest); p.Start {
			step.Obstacle = s.d.Guests().Hosts.StartBlocker(r.Context(), a, p.Host)
		}
		return nil
	}
	for i, n := range p.Spec.Nets {
		if mapped, err := m.MapNIC(&p.Spec.Nets[i]); err != nil {
			return err
		} else if !mapped {
			return fmt.Errorf("map its bridge %s to a local bridge with --bridge", textfmt.Shell(n.Bridge))
		}
	}
	p.Spec.UserFiles = true // another site has named them
	if m.CPU != "" {
		p.Spec.CPU = raftstate.CPUSpec{Policy: m.CPU}
	}
	pair, warnings := s.withReplica(r, *p)
	if pair != nil {
		p.Spec = pair
	} else if _, warnings, err = s.checkNew(r, p.Guest, p.Spec, p.Start); err != nil {
		return err
	}
	step.Warnings = slices.Concat(step.Warnings, p.Found.Warnings, warnings, s.planSettings(r.Context(), p))
	return nil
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

// beginSiteRestore starts a planned restore.
func (s *Server) beginSiteRestore(ctx context.Context, p guests.Plan) error {
	if p.Spec == nil {
		return s.d.Guests().Restores.Begin(ctx, p)
	}
	// A guest that was restored before may have taken an address since the plan was made.
	if err := s.d.Guests().Register.CheckCreate(p.Guest, *p.Spec); err != nil {
		return err
	}
	if err := s.postObjective(ctx, p.Guest, availability.Objective{}, p.Operator); err != nil { // a former guest of that name may have left one
		return err
	}
	return s.d.Guests().Restores.Begin(ctx, p)
}

// siteOperator is a sitesync.Operator.
type siteOperator struct{ s *Server }

func (o siteOperator) PlanFailover(ctx context.Context, t *site.Site, m site.Mapping, found []sitesync.Step, operator string) []sitesync.Step {
	return o.s.planFailover(new(http.Request).WithContext(ctx), t, m, found, operator)
}

func (o siteOperator) Stop(ctx context.Context, guest, operator string) error {
	return o.s.d.Guests().Control.Stop(ctx, guest, false, 0, operator)
}

func (o siteOperator) Start(ctx context.Context, guest, operator string) error {
	return o.s.d.Guests().Control.Start(ctx, guest, guests.StartOptions{Operator: operator, InTurn: true})
}

func (o siteOperator) SetHardware(ctx context.Context, guest string, h raftstate.Hardware, operator string) error {
	_, err := o.s.d.Guests().Register.SetHardware(ctx, guest, h, operator)
	return err
}

func (o siteOperator) Snapshot(ctx context.Context, guest, name, note, operator string) error {
	request := diskjobs.Request{Kind: hostinfo.JobSnapshot, Guest: guest, From: diskjobs.Origin{Guest: guest}, Snapshot: name, Note: note, Operator: operator}
	p, err := o.s.d.Guests().Restores.Plan(ctx, guests.RestoreOptions{Request: request})
	if err != nil {
		return err
	}
	return o.s.d.Guests().Restores.Begin(ctx, p)
}

var MoveToSite = declare(Declaration{
	Name: "move-to-site", Route: "POST /api/v1/sites/{name}/move", Summary: "Move the guests to another site, without data loss",
	Roles: admins, Level: site.StandbyLevel, Confirm: "a move, which stops the guests here,",
	Audit: logged("move", "began to move", "the guests to a site[, {site}]", opinfo.Data|opinfo.Exception),
}, func(c *call, q *console.SiteMoveRequest, out *console.SiteMove) (action, error) {
	t, err := c.Sites.Directed(c.name, true)
	if err != nil {
		return nil, err
	}
	if out.Guests, err = c.Sites.CheckMove(c.ctx, &t); err != nil {
		return nil, err
	}
	if out.Link, out.Address = t.Name, t.To.Address; q.Prepare {
		c.danger = ""
		return func() error { return c.Sites.Resume(c.ctx, t, q.Operator) }, nil
	}
	return func() error { return c.Sites.Move(c.ctx, t, q.Operator) }, nil
})

var CancelSiteMove = declare(Declaration{
	Name: "cancel-site-move", Route: "DELETE /api/v1/sites/{name}/move", Summary: "Cancel a move to another site",
	Roles: admins,
	Audit: logged("cancel", "cancelled", "the move to a site[, {site}]", 0),
}, func(c *call, _ *console.SiteOrder, out *[]console.Site) (action, error) {
	t, err := c.Sites.Directed(c.name, true)
	if err != nil {
		return nil, err
	}
	m, err := c.Sites.CheckCancelMove(&t)
	return c.changeSite(out, func(ctx context.Context, t site.Site, operator string) error {
		return c.Sites.CancelMove(ctx, &t, m, operator)
	}, t), err
})
