package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/schedule"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

func (p *app) siteTestCommand() *cobra.Command {
	var r console.SiteTestRequest
	var plan console.SiteTestSchedule
	var wait jobWaitFlags
	var report bool
	cmd := &cobra.Command{
		Use: "test NAME", Short: "Test a site failover on an isolated network",
		Long: `Boots another site's guests from their standby disks, in start order, on an isolated network where they reach each other.
It runs the probes of their drill schedules, prints a report, and discards what they wrote. Copies continue meanwhile. Run it
on the host that stores the copies.

The exit code is 0 if the test passed, 12 if it failed, and 13 if it was aborted.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch changed := cmd.Flags().Changed; {
			case changed("guest") && len(r.Guests) == 0: // an empty variable must not select all guests
				return usagef("--guest needs names")
			case changed("zone") && !changed("schedule"):
				return usagef("--zone requires --schedule")
			case changed("schedule"):
				plan.Guests = r.Guests
				return p.scheduleSiteTests(cmd, args[0], plan)
			case report:
				return p.awaitSiteTest(cmd, args[0], "", 0)
			}
			r.Operator = operator()
			begun, err := p.client().TestSite(cmd.Context(), args[0], r)
			if err == nil && !r.DryRun && !wait.noWait {
				return p.awaitSiteTest(cmd, begun.Link, begun.ID, wait.wait)
			}
			return p.respond(cmd, begun, err, func(w io.Writer) {
				showTestedGuests(w, begun.Guests, map[bool]string{true: "would be started", false: "starting"}[r.DryRun])
			})
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&r.Guests, "guest", nil, "test only these guests (default: all that a site failover would start)")
	f.BoolVar(&report, "report", false, "only show the report of the last test")
	f.StringVar(&plan.Schedule, "schedule", "", `test on this schedule instead of now: `+schedule.Forms+`; "`+noSchedule+`" removes the schedule`)
	f.StringVar(&plan.Zone, "zone", "", "time zone for --schedule, e.g. Europe/Berlin (default: local)")
	cmd.MarkFlagsMutuallyExclusive("report", "schedule")
	cmd.MarkFlagsMutuallyExclusive("report", "guest")
	wait.flags(cmd, &r.DryRun)
	return p.withOutput(cmd)
}

// receivingSite finds the link on which a site's guests arrive.
func (p *app) receivingSite(cmd *cobra.Command, name string) (*console.Site, error) {
	t, err := findNamed(cmd.Context(), p.client().Sites, func(t console.Site) bool { return t.From != nil && (t.Name == name || t.ReturnOf == name) })
	if t == nil && err == nil {
		err = console.Errorf(console.CodeRefused, "no site %s sends copies to this one: `pollux site list` shows the sites", textfmt.Shell(name))
	}
	return t, err
}

func (p *app) scheduleSiteTests(cmd *cobra.Command, name string, plan console.SiteTestSchedule) error {
	t, err := p.receivingSite(cmd, name)
	if err != nil {
		return err
	}
	r := console.SetSiteRequest{SiteSettings: t.Settings, KeepToken: true, Operator: operator(), DryRun: isDryRun(cmd)}
	r.Revision, r.Reset = basedOn(t.Revision)
	done := "site " + name + " has no scheduled tests"
	if old := r.From.Tests; plan.Schedule == noSchedule {
		r.From.Tests = nil
	} else {
		if old != nil {
			if plan.Zone = cmp.Or(plan.Zone, old.Zone); plan.Guests == nil {
				plan.Guests = old.Guests
			}
		}
		if plan.Zone, err = zoneOr(plan.Zone); err != nil {
			return err
		}
		r.From.Tests = &plan
		done = fmt.Sprintf("site %s is tested %s (%s), with %s", name, plan.Schedule, cmp.Or(plan.Zone, "UTC"), cmp.Or(strings.Join(plan.Guests, ", "), "all guests"))
	}
	set, err := p.setSite(cmd, r)
	if err != nil || r.DryRun {
		return p.wouldDo(cmd, set, err, "change the test schedule of site "+name)
	}
	return p.write(cmd.OutOrStdout(), set, func(w io.Writer) { fmt.Fprintln(w, textfmt.Text(done)) })
}

// awaitSiteTest shows the report of a test when it has ended. With an empty ID it shows that of the last one at once.
func (p *app) awaitSiteTest(cmd *cobra.Command, name, id string, limit time.Duration) error {
	for end := time.Now().Add(limit); ; {
		t, err := p.receivingSite(cmd, name)
		switch {
		case err != nil:
			return err
		case t.Test == nil && id == "":
			return console.Errorf(console.CodeRefused, "the site has not been tested: run `pollux site test %s`", textfmt.Shell(name))
		case id == "" || t.Test != nil && t.Test.ID == id && !t.Test.Running():
			return p.showSiteTest(cmd, t.Test)
		case time.Now().After(end):
			return &exitError{exitTimeout, errors.New("the site test is still running: see its --report, or stop it with `pollux tasks stop`")}
		case !throttle.Sleep(cmd.Context(), backupPollInterval):
			return cmd.Context().Err()
		}
	}
}

func (p *app) showSiteTest(cmd *cobra.Command, t *console.SiteTest) error {
	err := p.write(cmd.OutOrStdout(), t, func(w io.Writer) {
		fmt.Fprintf(w, "The site test of %s: %s\n", minuteText(t.Began), textfmt.Text(t.Description()))
		showTestedGuests(w, t.Guests, "running")
	})
	switch {
	case err != nil || t.State == drill.Passed || t.Running():
		return err
	case t.State == drill.Failed:
		return &exitError{code: exitUnfit}
	}
	return &exitError{code: exitIncomplete}
}

// showTestedGuests shows pending for a guest that has no outcome.
func showTestedGuests(w io.Writer, guests []console.SiteTestedGuest, pending string) {
	rows := [][]string{{"GUEST", "DISKS AS OF", "RESULT"}}
	for _, g := range guests {
		since, result := "-", g.Description()
		if !g.Time.IsZero() {
			since = g.Time.Local().Format(time.DateTime + " MST")
		}
		if g.State == drill.Probing {
			result = pending + ", with " + textfmt.Count(g.Probes, "probe")
		}
		rows = append(rows, []string{g.Guest, since, result})
	}
	table(w, rows)
}
