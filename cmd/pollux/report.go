package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/audit/archive"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/availability/observer"
	"github.com/pollux-ha/pollux/cluster/availability/slareport"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// reportFormat is the value of -o for `pollux report`.
type reportFormat struct {
	output *format
	also   string // csv or html
}

func (f *reportFormat) Type() string { return "string" }

func (f *reportFormat) String() string {
	if f.also != "" {
		return f.also
	}
	return string(formatTable)
}

func (f *reportFormat) Set(name string) error {
	if f.also = ""; name == "csv" || name == "html" {
		f.also, name = name, ""
	}
	*f.output = format(name)
	if f.output.check() != nil {
		return errors.New("table, json, yaml, csv or html")
	}
	return nil
}

func (p *app) reportCommand() *cobra.Command {
	var month, dir string
	var trust trustOptions
	form := reportFormat{output: &p.output}
	cmd := &cobra.Command{
		Use:   "report",
		Short: "Show the monthly availability report",
		Long: `Shows each guest's uptime, downtime, incidents and unprotected time, with the causes and the remaining budget of its
objective (SLA). Use -o html for a printable page.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			now := time.Now()
			if from, _, err := availability.Month(month, now); err != nil {
				return usagef("--month %s: expected a month such as 2026-12", month)
			} else if from.After(now) {
				return usagef("--month %s is in the future", month)
			}
			ctx, cancel := requestContext(cmd)
			defer cancel()
			var guests []console.Coverage
			var verified *archive.Report
			var err error
			switch {
			case dir != "":
				if verified, err = trust.verify(cmd, dir); err == nil {
					guests, now, err = archivedCoverage(cmd, verified, month)
				}
			case trust != (trustOptions{}):
				err = usagef("--keys, --for and --heads require --archive")
			default:
				guests, err = p.client().Coverage(ctx, month)
			}
			if err != nil {
				return err
			}
			r, err := slareport.New(month, now, guests)
			if err != nil {
				return err
			}
			if found, err := p.monthIncidents(ctx, verified, r.Month); err != nil { // an older daemon has no incidents
				r.IncidentWarnings = []string{"they could not be read: " + err.Error()}
			} else {
				r.Incidents, r.IncidentWarnings = found.Incidents, found.Warnings
			}
			switch out := cmd.OutOrStdout(); form.also {
			case "csv":
				return r.CSV(out)
			case "html":
				return r.HTML(out)
			default:
				return p.write(out, new(r.Rows()), r.Table)
			}
		},
	}
	cmd.Flags().StringVar(&month, "month", "", "month to report, e.g. 2026-12 (default: the current month)")
	cmd.Flags().StringVar(&dir, "archive", "", "verify and read this archive directory instead of querying the cluster")
	trust.flags(cmd)
	cmd.Flags().VarP(&form, "output", "o", "output format: table, json, yaml, csv or html")
	must(cmd.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{"table", "json", "yaml", "csv", "html"}, cobra.ShellCompDirectiveNoFileComp)))
	return cmd
}

// archivedCoverage returns the guests' availability in a month according to an archive, and the time when the archive
// was created.
func archivedCoverage(cmd *cobra.Command, r *archive.Report, month string) (all []console.Coverage, made time.Time, err error) {
	if warn(cmd, r.Notes); !r.KeysGiven {
		warn(cmd, []string{"the archive was verified only with its own keys: supply yours with --keys"})
	}
	made = r.At.Local()
	from, to, err := availability.Month(month, made)
	if err != nil || from.After(made) {
		return nil, made, usagef("--month %s is later than the archive", month)
	}
	h, err := observer.OfArchive(r, to)
	if err != nil {
		return nil, made, err
	}
	all = []console.Coverage{}
	for _, name := range h.Guests() {
		if c, known := h.In(name, from.Format("2006-01"), from, to, availability.Objective{}); known {
			all = append(all, c)
		}
	}
	return all, made, nil
}

func (p *app) whyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "why GUEST",
		Short: "Explain a guest's last state change",
		Long: `Summarizes the event logs of all members: what happened, the impact on the guest, who made the decision, what is in
progress, and what you still need to do.`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: p.completeGuests,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			s, err := p.client().Story(ctx, args[0])
			return p.respond(cmd, s, err, func(w io.Writer) {
				for _, x := range s.Sentences {
					fmt.Fprintln(w, x)
				}
			})
		}),
	}
	return p.withOutput(cmd)
}

// objectiveTime is the flag value for a protection objective: how long a guest may be unprotected per month, in
// seconds.
type objectiveTime int64

const noObjective = "none"

func (o *objectiveTime) Type() string { return "time" }

func (o *objectiveTime) String() string {
	if *o == 0 {
		return noObjective
	}
	return slareport.Time(int64(*o)) + "/month"
}

func (o *objectiveTime) Set(text string) error {
	if text == noObjective {
		*o = 0
		return nil
	}
	if n := len(text) - len("/month"); n > 0 && text[n:] == "/month" {
		text = text[:n]
	}
	d, err := parseDuration(text, 1<<16-1)
	if err == nil {
		err = availability.Objective{UnprotectedMaxSeconds: int64(d / time.Second)}.Check()
	}
	if err != nil {
		return errors.New("expected up to 31d per month, such as 30m/month, or none")
	}
	*o = objectiveTime(d / time.Second)
	return nil
}

func (p *app) guestObjectiveCommand() *cobra.Command {
	var dryRun bool
	var objective console.Objective
	cmd := &cobra.Command{
		Use:   "objective NAME TIME|none",
		Short: "Set a guest's maximum unprotected time per month",
		Long: `This is the same objective as --unprotected-max of "pollux guest create". Downtime counts towards it. Unprotected time
caused by host maintenance counts only with --count-maintenance.

An alarm is raised when less than a fifth of the budget remains and when it is exhausted. "pollux report" shows the
remainder.`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) error {
			var o objectiveTime
			if err := o.Set(args[1]); err != nil {
				return usagef("%s: %w", args[1], err)
			}
			g, err := p.currentGuest(cmd)
			if err != nil {
				return err
			}
			keepOmitted(cmd, &objective, g.Objective)
			r := console.SetObjectiveRequest{UnprotectedMaxSeconds: int64(o), CountMaintenance: objective.CountMaintenance, Operator: operator(), DryRun: dryRun}
			r.Revision, r.Reset = basedOn(g.Revisions["objective"])
			c, err := p.client().SetObjective(cmd.Context(), args[0], r)
			return p.respond(cmd, c, err, func(w io.Writer) { writeObjective(w, c, dryRun) })
		},
	}
	cmd.Flags().BoolVar(&objective.CountMaintenance, "count-maintenance", false, "also count time during host maintenance; stays until --count-maintenance=false")
	dryRunFlag(cmd.Flags(), &dryRun)
	return p.withOutput(cmd)
}

func writeObjective(w io.Writer, c *console.Coverage, dryRun bool) {
	markDryRun(w, dryRun)
	if c.MaxSeconds == 0 {
		fmt.Fprintf(w, "guest %s has no objective\n", textfmt.Text(c.Guest))
		return
	}
	fmt.Fprintf(w, "guest %s may be unprotected for %s per month; used this month: %s\n", textfmt.Text(c.Guest), slareport.Time(c.MaxSeconds), slareport.Time(c.Counted()))
}
