package main

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/schedule"
)

// windowFlags holds the flags for the start and end of maintenance.
type windowFlags struct {
	from, until, zone string
	duration          time.Duration
}

func (t *windowFlags) flags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&t.until, "until", "", "end time, e.g. "+schedule.TimeForms)
	cmd.Flags().DurationVar(&t.duration, "for", 0, "duration, instead of --until")
	cmd.Flags().StringVar(&t.zone, "zone", "", "time zone for the specified times, e.g. Europe/Berlin (default: local)")
}

// span parses the flags. from is now without --from, and until is zero if no end is given.
func (t *windowFlags) span(now time.Time) (from, until time.Time, err error) {
	from, zone := now, time.Local
	if t.zone != "" {
		if zone, err = schedule.Zone(t.zone); err != nil {
			return from, until, usagef("--zone: %w", err)
		}
	}
	if t.from != "" {
		if from, err = schedule.ParseTime(t.from, zone, now); err != nil {
			return from, until, usagef("--from: %w", err)
		}
	}
	switch {
	case t.until != "" && t.duration != 0:
		return from, until, usagef("--until and --for are mutually exclusive")
	case t.duration != 0:
		until = from.Add(t.duration).Truncate(time.Second)
	case t.until != "":
		if until, err = schedule.ParseTime(t.until, zone, from); err != nil {
			return from, until, usagef("--until: %w", err)
		}
	}
	return from, until, nil
}

func (p *app) maintenancePlanCommand() *cobra.Command {
	var o mutationFlags
	var t windowFlags
	var note string
	cmd := &cobra.Command{
		Use:   "plan HOST",
		Short: "Schedule a maintenance window",
		Long: `The host enters maintenance mode at --from and exits it at --until. This replaces the host's existing window. "pollux
status" shows the window and "pollux host maintenance cancel" cancels it.

If the host is still needed at the start time, the cluster raises an alarm and retries until the window closes. Nothing
is powered off or restarted. Times that daylight saving skips are rejected, and repeated ones need a UTC offset.`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: p.completeHosts,
		RunE: func(cmd *cobra.Command, args []string) error {
			from, until, err := t.span(time.Now())
			if err != nil {
				return err
			}
			if t.from == "" || until.IsZero() {
				return usagef("--from and either --until or --for are required; to start now, use `pollux host maintenance on HOST`")
			}
			m, err := p.client().PlanMaintenance(cmd.Context(), args[0], console.PlanMaintenanceRequest{From: from, Until: until, Note: note, Operator: operator(), DryRun: o.dryRun, Reset: note == "" && cmd.Flags().Changed("note")})
			if err != nil {
				return err
			}
			warn(cmd, m.Warnings)
			return p.write(cmd.OutOrStdout(), m, func(w io.Writer) { fmt.Fprintln(w, o.dryRunPrefix()+describeWindow(m.Host, &m.Window)) })
		},
	}
	o.flags(cmd, false)
	t.flags(cmd)
	cmd.Flags().StringVar(&t.from, "from", "", "start time, e.g. "+schedule.TimeForms)
	cmd.Flags().StringVar(&note, "note", "", "reason for the maintenance, shown in the status; that of an existing window stays if omitted")
	return p.withOutput(cmd)
}

func (p *app) maintenanceCancelCommand() *cobra.Command {
	var o mutationFlags
	cmd := &cobra.Command{
		Use:               "cancel HOST",
		Short:             "Cancel a scheduled or missed maintenance window",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: p.completeHosts,
		RunE: func(cmd *cobra.Command, args []string) error {
			m, err := p.client().CallOffMaintenance(cmd.Context(), args[0], console.CallOffMaintenanceRequest{Operator: operator(), DryRun: o.dryRun})
			return p.respond(cmd, m, err, func(w io.Writer) {
				fmt.Fprintf(w, "%smaintenance of %s from %s cancelled\n", o.dryRunPrefix(), m.Host, weekdayText(m.Window.From))
			})
		},
	}
	o.flags(cmd, false)
	return p.withOutput(cmd)
}

// dryRunPrefix returns the prefix for the output of a dry run, or "".
func (o *mutationFlags) dryRunPrefix() string {
	if o.dryRun {
		return "dry run: "
	}
	return ""
}

// weekdayText formats a local time with its weekday and zone, so that the user notices a wrong date or zone.
func weekdayText(t time.Time) string { return t.Local().Format("Mon 2006-01-02 15:04 MST") }

// describeWindow describes a maintenance window that has not begun, in one line.
func describeWindow(host string, w *console.MaintenanceWindow) string {
	text := fmt.Sprintf("maintenance of %s is planned from %s until %s, by %s", host, weekdayText(w.From), weekdayText(w.Until), w.By)
	if w.Note != "" {
		text += ": " + w.Note
	}
	switch {
	case w.Missed:
		text += " (missed)"
	case w.Problem != "":
		text += " (cannot start yet)"
	}
	return text
}
