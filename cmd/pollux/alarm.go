package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/console"
)

func (p *app) alarmCommand() *cobra.Command {
	return commandGroup("alarm", "List and acknowledge alarms", "",
		p.alarmListCommand(), p.alarmAcknowledgeCommand())
}

func (p *app) alarmListCommand() *cobra.Command {
	var byCause bool
	cmd := &cobra.Command{
		Use:   "list",
		Short: "Show active alarms, root causes first",
		Args:  cobra.NoArgs,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			if byCause {
				groups, err := p.client().AlarmsByCause(ctx)
				return p.respond(cmd, groups, err, func(w io.Writer) { describeCauses(w, groups, time.Now()) })
			}
			all, err := p.client().Alarms(ctx)
			return p.respond(cmd, all, err, func(w io.Writer) {
				if len(all) == 0 {
					fmt.Fprintln(w, "No active alarms.")
				}
				for i := range all {
					describeAlarm(w, &all[i], time.Now())
				}
			})
		}),
	}
	cmd.Flags().BoolVar(&byCause, "by-cause", false, "show one alarm per cause, with the affected guests")
	return p.withOutput(cmd)
}

func describeCauses(w io.Writer, all []console.AlarmGroup, now time.Time) {
	if len(all) == 0 {
		fmt.Fprintln(w, "No active alarms.")
	}
	for _, g := range all {
		g.ID = dash(g.ID)
		describeAlarm(w, &g.Alarm, now)
		for _, e := range g.Effects {
			if len(e.Guests) > 1 {
				e.Text += ": " + strings.Join(e.Guests, ", ")
			}
			fmt.Fprintln(w, "  affects:", e.Text)
		}
	}
}

func (p *app) alarmAcknowledgeCommand() *cobra.Command {
	var q console.AcknowledgeRequest
	var undo bool
	cmd := &cobra.Command{
		Use:   "acknowledge ID",
		Short: "Acknowledge an alarm",
		Long: `Acknowledging an alarm shows that you are handling it and silences its reminders. A unique prefix of the ID is
sufficient. The acknowledgement lasts until the alarm clears; if the cause recurs, a new alarm is raised.`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: p.completeAlarms,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			all, err := p.client().Alarms(ctx)
			if err != nil {
				return err
			}
			id, err := findAlarm(all, args[0])
			if err != nil {
				return err
			}
			q.Operator = operator()
			send := p.client().Acknowledge
			if undo {
				send = p.client().Unacknowledge
			}
			a, err := send(ctx, id, q)
			return p.respond(cmd, a, err, func(w io.Writer) { describeAlarm(w, a, time.Now()) })
		}),
	}
	cmd.Flags().StringVar(&q.Note, "note", "", "comment for other operators")
	cmd.Flags().BoolVar(&undo, "undo", false, "withdraw the acknowledgement")
	cmd.Flags().BoolVar(&q.DryRun, "dry-run", false, "look up the alarm without acknowledging it")
	return p.withOutput(cmd)
}

// findAlarm returns the ID of the only alarm whose ID starts with prefix.
func findAlarm(all []console.Alarm, prefix string) (string, error) {
	var found []string
	for _, a := range all {
		if prefix != "" && strings.HasPrefix(a.ID, prefix) {
			found = append(found, a.ID)
		}
	}
	switch len(found) {
	case 0:
		return "", fmt.Errorf("alarm %q not found: it may have cleared. See `pollux alarm list`", prefix)
	case 1:
		return found[0], nil
	}
	return "", usagef("%q is ambiguous, it matches %s: use a longer prefix", prefix, strings.Join(found, " and "))
}

func describeAlarm(w io.Writer, a *console.Alarm, now time.Time) {
	when := ""
	if !a.Since.IsZero() {
		when = fmt.Sprintf(" since %s (%s)", a.Since.Local().Format(time.DateTime), age(now.Sub(a.Since)))
	}
	urgent := map[bool]string{true: "ACT NOW", false: "careful"}[a.Severity == alarms.Critical]
	fmt.Fprintf(w, "%s  %s%s\n  %s\n", a.ID, urgent, when, a.Text)
	if a.Detail != "" {
		fmt.Fprintln(w, "  "+a.Detail)
	}
	if a.Remedy != "" {
		fmt.Fprintln(w, "  to do:", a.Remedy)
	}
	if a.Because != "" {
		fmt.Fprintln(w, "  caused by", a.Because)
	}
	if k := a.Acknowledged; k != nil {
		fmt.Fprintf(w, "  acknowledged by %s, %s ago", dash(k.By), age(now.Sub(k.At)))
		if k.Note != "" {
			fmt.Fprint(w, ": ", k.Note)
		}
		fmt.Fprintln(w)
	}
	fmt.Fprintln(w, "  manual: docs/"+a.Manual)
}

// age formats a duration with at most its two largest units.
func age(d time.Duration) string {
	switch d = max(d, 0); {
	case d < time.Minute:
		return fmt.Sprintf("%d s", d/time.Second)
	case d < time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h %d min", d/time.Hour, d%time.Hour/time.Minute)
	}
	return fmt.Sprintf("%d days", d/(24*time.Hour))
}
