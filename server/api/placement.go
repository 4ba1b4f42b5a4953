package api

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/pollux-ha/pollux/cluster/placement"
	"github.com/pollux-ha/pollux/cluster/placement/admission"
	"github.com/pollux-ha/pollux/cluster/placement/scheduler"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/vmm/cpu"
)

func (s *Server) placement(r *http.Request) (any, error) {
	return s.planFor(r, s.d.Placer().Settings())
}

func (s *Server) planFor(r *http.Request, c scheduler.Settings) (*console.Placement, error) {
	out := &console.Placement{On: c.On, PatienceSeconds: c.HostTimeoutSeconds, Revision: revisionOf(c), Steps: []console.PlacementStep{}}
	v, err := s.viewFor(r)
	if err != nil {
		return out, err
	}
	forecast, plan, err := s.d.Placer().Plan(v.ClusterView)
	if err != nil {
		return out, err
	}
	out.Forecast, out.Steps, out.More, out.Waits = *forecast, plan.Steps, plan.More, plan.Waits
	return out, nil
}

var SetPlacement = declare(Declaration{
	Name: "placement", Route: "POST /api/v1/placement", Summary: "Switch automatic placement on or off",
	Roles: admins, Level: 3,
	Audit: logged("switch", "switched", "placement on or off", 0),
	Aliases: aliases{
		"placement on":  logged("switch", "switched", "placement on[, with a host timeout of {patience_seconds} seconds]", 0),
		"placement off": logged("switch", "switched", "placement off", 0),
		"place":         logged("place", "began to place", "{guest}[: it {step}][, because {reason}]", 0),
	},
	replaces: resourceOf(func(c *call, _ *console.PlacementRequest) state {
		c.watch(scheduler.Kind, scheduler.SettingsName)
		now := c.d.Placer().Settings()
		return state{revisionOf(now), console.PlacementRequest{On: now.On}}
	}),
}, func(c *call, q *console.PlacementRequest, out *console.Placement) (action, error) {
	settings := c.d.Placer().Settings()
	if settings.On = q.On; q.PatienceSeconds != 0 {
		if d := seconds(q.PatienceSeconds); d < scheduler.MinHostTimeout || d > scheduler.MaxHostTimeout {
			return nil, console.Errorf(console.CodeInvalid, "a timeout of %v seconds: the wait for a lost host must be between a second and a week", q.PatienceSeconds)
		}
		settings.HostTimeoutSeconds = q.PatienceSeconds
	}
	forecast := func() {
		plan, err := c.planFor(c.r, settings)
		if *out = *plan; err != nil { // no reason to refuse the change
			out.Unknown = err.Error()
		}
	}
	if q.DryRun {
		forecast()
	}
	return func() error {
		defer forecast()
		return c.d.Placer().Set(c.ctx, settings, q.Operator)
	}, nil
})

var SetGuestPlacement = declare(Declaration{
	Name: "set-placement", Route: "POST /api/v1/guests/{name}/placement", Summary: "Add a guest to the pool, or pin its hosts",
	Roles: admins, Level: 3,
	Audit: logged("set", "set", "the placement of {guest}[ to {placement}][ (it was {before})]", 0),
	replaces: guestDocument(placement.RuleKind, func(g *console.Guest) any {
		if g.Pool == nil {
			return nil
		}
		return console.GuestPlacementRequest{Pool: g.Pool}
	}),
}, func(c *call, q *console.GuestPlacementRequest, g *console.Guest) (action, error) {
	if q.Pool != nil {
		if err := c.checkRule(c.r, c.name, q.Pool); err != nil {
			return nil, err
		}
		c.warn(c.d.Placer().Warnings(c.ctx, c.before, q.Pool)...)
	}
	err := c.describe(g)
	g.Pool = q.Pool
	return func() error { return c.d.Placer().SetRule(c.ctx, c.before, q.Pool, q.Operator) }, err
})

func (s *Server) checkRule(r *http.Request, guest string, rule *console.Rule) error {
	if err := rule.Check(guest); err != nil {
		return console.Errorf(console.CodeInvalid, "%v", err)
	}
	return s.d.Placer().CheckRule(r.Context(), rule)
}

// checkPlaced is checkNew for a create request. A pool guest first gets its hosts, and a CPU model that also suits the
// pool's other hosts.
func (s *Server) checkPlaced(r *http.Request, q *console.CreateRequest) (a raftstate.Assignment, warnings []string, err error) {
	var wide raftstate.CPUSpec
	if q.Pool != nil {
		if q.Spec.Hosts, wide, err = s.choose(r, q); err != nil {
			return a, nil, err
		}
	}
	if a, warnings, err = s.checkNew(r, q.Name, &q.Spec, q.Start); err != nil {
		return a, nil, err
	}
	// Not in checkNew: a restored guest brings its firmware along.
	if err := s.d.Guests().Hosts.CheckSecureBoot(r.Context(), q.Name, q.Spec); err != nil {
		return a, nil, err
	}
	if q.Pool != nil {
		q.Spec.CPU, a.Spec.CPU = wide, wide
	}
	return a, append(warnings, s.d.Placer().Warnings(r.Context(), a, q.Pool)...), nil
}

func (s *Server) choose(r *http.Request, q *console.CreateRequest) ([]string, raftstate.CPUSpec, error) {
	spec := q.Spec.Clone()
	if len(spec.Hosts) > 0 {
		return nil, spec.CPU, console.Errorf(console.CodeInvalid, "the cluster chooses the hosts of a pool guest: omit spec.hosts, and list the allowed hosts in its rule")
	}
	spec.Hosts = []string{s.d.Name()} // hosts are queried only about a valid spec
	spec.UserFiles = isAPIUser(r) && admission.HasBootFiles(spec)
	_, policy := cpu.ParsePolicy(spec.CPU.Policy)
	if err := errors.Join(errdefs.At("name", names.Guest(q.Name)), spec.Validate(), errdefs.At("cpu", policy)); err != nil {
		return nil, spec.CPU, invalid(err)
	}
	if _, exists := s.d.Node().Guest(q.Name); exists {
		return nil, spec.CPU, errdefs.At("name", fmt.Errorf("%w: %q", errdefs.ErrExists, q.Name))
	}
	if err := s.checkRule(r, q.Name, q.Pool); err != nil {
		return nil, spec.CPU, err
	}
	return s.d.Placer().Choose(r.Context(), q.Name, spec, q.Pool)
}

// pool adds a newly created guest to the pool, if the request asks for it.
func (s *Server) pool(r *http.Request, q *console.CreateRequest) error {
	if q.Pool == nil {
		return nil
	}
	a, err := s.d.Node().Find(q.Name)
	if err == nil {
		err = s.d.Placer().SetRule(r.Context(), a, q.Pool, q.Operator)
	}
	if err != nil {
		return fmt.Errorf("the guest was created with fixed hosts; set its rule with `pollux guest placement %s pool`: %w", textfmt.Shell(q.Name), err)
	}
	return nil
}

// reserveAfter returns the capacity forecast's warnings about starting a guest.
func (s *Server) reserveAfter(r *http.Request, name string) []string {
	a, exists := s.d.Node().Guest(name)
	if !exists || a.Runs() {
		return nil
	}
	return s.d.Placer().Warnings(r.Context(), a, s.d.Placer().Rule(&a))
}

// forecast adds the metrics on whether one more host could be lost.
func (e *exposition) forecast(f *console.Forecast) {
	if f == nil {
		return
	}
	e.boolGauge("pollux_reserve_enough", f.Enough)
	for _, l := range f.Hosts {
		if !l.Away {
			e.gauge("pollux_loss_bare_guests", float64(len(l.Bare)+len(l.Fixed)), l.Host)
			e.gauge("pollux_loss_missing_bytes", float64(l.MissingBytes), l.Host)
			e.gauge("pollux_host_guest_memory_limit_bytes", float64(l.MemoryBytes), l.Host)
			e.gauge("pollux_host_guest_memory_booked_bytes", float64(l.TakenBytes), l.Host)
		}
	}
}
