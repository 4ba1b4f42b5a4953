package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/schedule"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// A drill is polled every drillPollInterval. Its status may be missing for up to drillStatusTimeout while the daemon
// restarts or its log lags behind.
var drillPollInterval, drillStatusTimeout = 100 * time.Millisecond, time.Minute

// noSchedule is the value of --schedule that removes the schedule.
const noSchedule = "off"

// drillOptions holds the flags of `guest drill`.
type drillOptions struct {
	given          console.Drill
	timeout        time.Duration
	compare        time.Duration
	buffer         string
	schedule, zone string
	stop, dryRun   bool
}

// drillFlags are the flags that define what a drill does.
var drillFlags = []string{"address", "probe", "card", "from", "timeout", "room", "compare"}

func (p *app) guestDrillCommand() *cobra.Command {
	var o drillOptions
	cmd := &cobra.Command{
		Use:   "drill NAME --address IP/PREFIX --probe PROBE",
		Short: "Test a guest's replica without a failover",
		Long: `Runs a fork of the replica on an isolated network, probes it, and discards it. The guest stays protected, and the fork
cannot affect it or its clients. A real failover aborts the drill.

A probe is ` + drill.ProbeForms + `. Commands must be defined under [drills.commands] in the configuration of the replica's host. Without
--address and --probe, the settings of the scheduled drill, or else of the last drill, are used. With --schedule, drills
run at those times instead of now, and omitted settings of an existing schedule stay.

With --compare, a second fork then receives the same frames as the running guest, and the report shows how long their
responses matched. A difference does not fail the drill.

The exit code is 0 if the drill passed, 12 if it failed, and 13 if it was aborted.`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.check(cmd); err != nil {
				return err
			}
			switch {
			case o.stop:
				return p.stopDrill(cmd, args[0], o)
			case cmd.Flags().Changed("schedule"):
				return p.planDrills(cmd, args[0], o)
			}
			return p.drill(cmd, args[0], o)
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.given.Address, "address", "", "the guest's IPv4 address and prefix length, e.g. 10.0.0.5/24")
	f.StringArrayVar(&o.given.Probes, "probe", nil, "probe that must succeed; repeatable")
	f.IntVar(&o.given.Card, "card", 0, "number of the NIC that has the address")
	f.StringVar(&o.given.From, "from", "", "source address of the probes (default: the network's first address that is not the guest's)")
	f.DurationVar(&o.timeout, "timeout", drill.DefaultTimeout, "time limit for the drill")
	f.StringVar(&o.buffer, "room", "", "buffer for writes by the guest and the fork during the drill (default: a quarter of guest memory, at least 256M)")
	f.DurationVar(&o.compare, "compare", 0, "how long to compare a fork's responses with the guest's, e.g. 30s (0: skip)")
	f.StringVar(&o.schedule, "schedule", "", `run drills on this schedule: `+schedule.Forms+`; "`+noSchedule+`" removes the schedule`)
	f.StringVar(&o.zone, "zone", "", "time zone for --schedule, e.g. Europe/Berlin (default: local)")
	resetFlag(f)
	f.BoolVar(&o.stop, "stop", false, "abort the running drill")
	dryRunFlag(f, &o.dryRun)
	return p.withOutput(cmd)
}

// check validates the command line and completes o.given.
func (o *drillOptions) check(cmd *cobra.Command) error {
	changed := cmd.Flags().Changed
	switch described := slices.ContainsFunc(drillFlags, changed); {
	case o.stop && (described || changed("schedule")), o.schedule == noSchedule && described:
		return usagef("--stop and --schedule %s cannot be combined with other drill flags", noSchedule)
	case changed("schedule") && o.schedule == "":
		return usagef("--schedule must be %s, or %q", schedule.Forms, noSchedule)
	case changed("zone") && !changed("schedule"):
		return usagef("--zone requires --schedule")
	case changed("address") != changed("probe"):
		return usagef("specify both --address and --probe")
	case o.timeout < time.Second:
		return usagef("--timeout must be at least 1s")
	case o.compare != 0 && o.compare < time.Second:
		return usagef("--compare must be 0 or at least 1s")
	}
	o.given.CompareSeconds = int64(o.compare / time.Second)
	if changed("timeout") {
		o.given.TimeoutSeconds = int64(o.timeout / time.Second)
	}
	if changed("room") {
		n, err := parseBytes(o.buffer)
		if err != nil || n == 0 {
			return usagef("--room: expected a size such as 256M or 1G")
		}
		o.given.RoomBytes = int64(min(n, math.MaxInt64))
	}
	return nil
}

// applyTo returns d with the given flags applied.
func (o drillOptions) applyTo(cmd *cobra.Command, d console.Drill) (console.Drill, error) {
	if cmd.Flags().Changed("probe") {
		d.Address, d.Probes = o.given.Address, o.given.Probes
	}
	if len(d.Probes) == 0 {
		return d, usagef("the guest has no previous drill: specify --address and --probe")
	}
	d.TimeoutSeconds, d.RoomBytes = cmp.Or(o.given.TimeoutSeconds, d.TimeoutSeconds), cmp.Or(o.given.RoomBytes, d.RoomBytes)
	if cmd.Flags().Changed("from") {
		d.From = o.given.From
	}
	if cmd.Flags().Changed("card") {
		d.Card = o.given.Card
	}
	if cmd.Flags().Changed("compare") {
		d.CompareSeconds = o.given.CompareSeconds
	}
	return d, nil
}

func (p *app) drill(cmd *cobra.Command, name string, o drillOptions) error {
	ctx, cancel := requestContext(cmd)
	defer cancel()
	var usual console.Drill
	if !cmd.Flags().Changed("probe") {
		g, err := p.client().Guest(ctx, name)
		if err != nil {
			return err
		}
		usual = g.Drill.Usual()
	}
	d, err := o.applyTo(cmd, usual)
	if err != nil {
		return err
	}
	begun, err := p.client().Drill(ctx, name, console.DrillRequest{Drill: d, Operator: operator(), DryRun: o.dryRun})
	if err != nil {
		return err
	}
	if o.dryRun {
		return p.write(cmd.OutOrStdout(), begun, func(w io.Writer) { fmt.Fprintf(w, "dry run: guest %s: drill on %s\n", name, begun.Host) })
	}
	r, err := p.awaitDrill(cmd.Context(), name, begun.ID, cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	err = p.write(cmd.OutOrStdout(), r, func(w io.Writer) {
		fmt.Fprintf(w, "guest %s: drill %s\n", name, r.Description())
		for i, seconds := range r.AnswerSeconds[:min(len(r.AnswerSeconds), len(r.Request.Probes))] {
			fmt.Fprintf(w, "  %s succeeded after %.3f s\n", r.Request.Probes[i], seconds)
		}
		if r.Said != "" {
			fmt.Fprintln(w, "  command output:", r.Said)
		}
		if c := r.Compared(); c != nil {
			fmt.Fprintln(w, " ", c.Description())
		}
	})
	switch {
	case err != nil || r.State == drill.Passed:
		return err
	case r.State == drill.Failed:
		return &exitError{code: exitUnfit}
	}
	return &exitError{code: exitIncomplete}
}

// awaitDrill waits for the result of a drill and prints its progress.
func (p *app) awaitDrill(ctx context.Context, name, id string, progress io.Writer) (*console.DrillResult, error) {
	for lastStatus, reported := time.Now(), drill.State(""); throttle.Sleep(ctx, drillPollInterval); {
		pollCtx, cancel := context.WithTimeout(ctx, drillStatusTimeout)
		g, err := p.client().Guest(pollCtx, name)
		cancel()
		switch {
		case err == nil && g.Drill != nil && g.Drill.Last != nil && g.Drill.Last.ID == id:
			r := g.Drill.Last
			if r.Over() {
				return r, nil
			}
			if lastStatus = time.Now(); r.State != reported {
				fmt.Fprintln(progress, textfmt.Text(r.Description()))
				reported = r.State
			}
		case slices.Contains([]int{exitNoSuchGuest, exitForbidden}, exitCode(err)):
			return nil, err
		case time.Since(lastStatus) > drillStatusTimeout:
			return nil, &exitError{exitUnknown, errors.Join(fmt.Errorf("no drill status for %v: see the event log of its host for the result", drillStatusTimeout), err)}
		}
	}
	return nil, &exitError{exitTimeout, fmt.Errorf("the drill is still running: abort it with `pollux guest drill %s --stop`", textfmt.Shell(name))}
}

func (p *app) stopDrill(cmd *cobra.Command, name string, o drillOptions) error {
	ctx, cancel := requestContext(cmd)
	defer cancel()
	d, err := p.client().StopDrill(ctx, name, console.StopDrillRequest{Operator: operator(), DryRun: o.dryRun})
	return p.respond(cmd, d, err, func(w io.Writer) { fmt.Fprintf(w, "%sguest %s: drill on %s stopped\n", o.dryRunPrefix(), name, d.Host) })
}

func (p *app) planDrills(cmd *cobra.Command, name string, o drillOptions) (err error) {
	ctx, cancel := requestContext(cmd)
	defer cancel()
	q := console.DrillPlanRequest{Operator: operator(), DryRun: o.dryRun}
	if o.schedule != noSchedule {
		g, err := p.client().Guest(ctx, name)
		if err != nil {
			return err
		}
		if g.Drill != nil && g.Drill.Plan != nil && !isReset(cmd) {
			q.Drill, q.Zone = g.Drill.Plan.Request, cmp.Or(g.Drill.Plan.Zone, "UTC")
		} else if !cmd.Flags().Changed("probe") {
			q.Drill = g.Drill.Usual()
		}
		q.Schedule = o.schedule
		q.Revision, q.Reset = basedOn(g.Revisions["drill-plan"])
		if q.Zone, err = zoneOr(cmp.Or(o.zone, q.Zone)); err != nil {
			return err
		}
		if q.Drill, err = o.applyTo(cmd, q.Drill); err != nil {
			return err
		}
	}
	now, err := p.client().PlanDrills(ctx, name, q)
	return p.respond(cmd, now, err, func(w io.Writer) { fmt.Fprintf(w, "%sguest %s: %s\n", o.dryRunPrefix(), name, now.Plan.Description()) })
}

func (o drillOptions) dryRunPrefix() string {
	if o.dryRun {
		return "dry run: "
	}
	return ""
}

// drillDetails prints the lines about drills in a guest's status.
func drillDetails(w io.Writer, s *console.DrillStatus) {
	if s != nil && s.Last != nil {
		fmt.Fprintf(w, "  drill of %s: %s\n", s.Last.Began.Local().Format(time.DateTime), s.Last.Description())
		if c := s.Last.Compared(); c != nil {
			fmt.Fprintln(w, "   ", c.Description())
		}
	}
	if s != nil && s.Plan != nil {
		fmt.Fprintf(w, "  %s; the next one is due on %s\n", s.Plan.Description(), s.Next.Local().Format(time.DateTime))
	}
}
