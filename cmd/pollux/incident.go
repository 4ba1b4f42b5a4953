package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/archive"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

func (p *app) incidentCommand() *cobra.Command {
	return commandGroup("incident", "List and acknowledge failovers, crashes and repairs", "",
		p.incidentListCommand(), p.incidentShowCommand(), p.incidentAcknowledgeCommand())
}

func (p *app) incidentListCommand() *cobra.Command {
	var q console.IncidentsQuery
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List incidents, newest first",
		Args:  cobra.NoArgs,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			all, err := p.client().Incidents(ctx, q)
			if err != nil {
				return err
			}
			warn(cmd, all.Warnings)
			return p.write(cmd.OutOrStdout(), all, func(w io.Writer) { incidentTable(w, all) })
		}),
	}
	cmd.Flags().StringVar(&q.Guest, "guest", "", "filter by guest")
	cmd.Flags().BoolVar(&q.Unacknowledged, "unacknowledged", false, "show only incidents that nobody has acknowledged")
	cmd.Flags().IntVar(&q.Limit, "limit", 50, "maximum number of incidents to show")
	return p.withOutput(cmd)
}

func incidentTable(w io.Writer, all *console.Incidents) {
	if len(all.Incidents) == 0 {
		fmt.Fprintln(w, "No incidents.")
		return
	}
	rows := [][]string{{"ID", "WHEN", "STATE", "ACKNOWLEDGED BY", "INCIDENT"}}
	for _, i := range all.Incidents {
		state := "resolved"
		if i.Open() {
			state = "open"
		}
		rows = append(rows, []string{i.ID, incidentTime(i.At), state, i.AcknowledgedBy(), i.Title + ". " + i.Impact})
	}
	table(w, rows)
	if all.More > 0 {
		fmt.Fprintf(w, "and %d more: raise --limit to show them\n", all.More)
	}
}

func (p *app) incidentShowCommand() *cobra.Command {
	return p.withOutput(&cobra.Command{
		Use:               "show ID",
		Short:             "Show an incident's cause, timeline and measurements",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: p.completeIncidents,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			i, err := p.client().Incident(ctx, args[0])
			return p.respond(cmd, i, err, func(w io.Writer) { incidentDetails(w, i) })
		}),
	})
}

func describeIncident(w io.Writer, i *console.Incident) {
	fmt.Fprintf(w, "INCIDENT %s: %s\n  cause: %s\n  to do: %s\n", i.ID, i.Summary(incidentTime), i.Explanation, i.Action)
	if k := i.Acknowledged; k != nil {
		fmt.Fprintf(w, "  acknowledged by %s at %s\n", i.AcknowledgedBy(), incidentTime(k.At))
		if k.Note != "" {
			fmt.Fprintln(w, "  note:", k.Note)
		}
	}
}

func incidentDetails(w io.Writer, i *console.Incident) {
	describeIncident(w, i)
	fmt.Fprintln(w)
	for _, s := range i.Timeline {
		fmt.Fprintf(w, "%s  %s\n", incidentTime(s.At), s.Text)
	}
	for _, m := range i.Measurements {
		fmt.Fprintf(w, "\nMeasurements of %s (CPU, memory and I/O are pressure):\n", m.Host)
		rows := [][]string{{"UNTIL", "STALL ms", "CPU %", "MEMORY %", "I/O %", "DISK LATENCY ms", "RETRANSMISSIONS", "QUORUM"}}
		for _, s := range m.Samples {
			rows = append(rows, []string{
				incidentTime(s.At), fmt.Sprint(s.StallMS), fmt.Sprint(s.CPUPressure), fmt.Sprint(s.MemoryPressure), fmt.Sprint(s.IOPressure),
				fmt.Sprint(s.DiskLatencyMS), fmt.Sprint(s.Retransmissions), map[bool]string{true: "no", false: "yes"}[s.Isolated],
			})
		}
		table(w, rows)
	}
}

// statusIncidents prints the unacknowledged incidents at the top of the status.
func statusIncidents(w io.Writer, s *console.ClusterStatus) {
	for n := range s.Incidents {
		describeIncident(w, &s.Incidents[n])
	}
	if s.MoreIncidents > 0 {
		fmt.Fprintf(w, "and %s: see `pollux incident list`\n", textfmt.Count(s.MoreIncidents, "more incident"))
	}
	if len(s.Incidents) > 0 {
		fmt.Fprint(w, "Incidents stay here until `pollux incident acknowledge ID`.\n\n")
	}
}

func (p *app) incidentAcknowledgeCommand() *cobra.Command {
	var q console.AcknowledgeRequest
	cmd := &cobra.Command{
		Use:   "acknowledge ID",
		Short: "Acknowledge an incident",
		Long: `Removes the incident from the top of the status, the overview and the wall display, and records your name for the
monthly report. Its alarms stay until their causes are gone. A unique prefix of the ID is sufficient.`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: p.completeIncidents,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			q.Operator = operator()
			i, err := p.client().AcknowledgeIncident(ctx, args[0], q)
			return p.respond(cmd, i, err, func(w io.Writer) {
				markDryRun(w, q.DryRun)
				describeIncident(w, i)
			})
		}),
	}
	cmd.Flags().StringVar(&q.Note, "note", "", "comment for other operators")
	dryRunFlag(cmd.Flags(), &q.DryRun)
	return p.withOutput(cmd)
}

func (p *app) completeIncidents(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return p.completeFromDaemon(cmd, args, func(ctx context.Context, c *console.Client) (ids []cobra.Completion, err error) {
		all, err := c.Incidents(ctx, console.IncidentsQuery{})
		if err != nil {
			return nil, err
		}
		for _, i := range all.Incidents {
			ids = append(ids, cobra.CompletionWithDesc(i.ID, textfmt.Text(i.Title)))
		}
		return ids, nil
	})
}

func incidentTime(t time.Time) string { return t.Local().Format(time.DateTime) }

// monthIncidents returns the incidents of a report, from a verified archive or else from the cluster.
func (p *app) monthIncidents(ctx context.Context, a *archive.Report, month time.Time) (*console.Incidents, error) {
	end := month.AddDate(0, 1, 0)
	if a == nil {
		return p.client().Incidents(ctx, console.IncidentsQuery{Since: month, Until: end, Limit: console.MaxIncidents})
	}
	var records []incident.Record
	for e, err := range a.Events(audit.Filter{Kinds: incident.Kinds}) {
		if err != nil {
			return nil, fmt.Errorf("read the archive: %w", err)
		}
		if r, ok := incident.Read(e.Event); ok {
			records = append(records, r)
		}
	}
	found := &console.Incidents{}
	for _, i := range incident.Build(records) {
		if !i.At.Before(month) && i.At.Before(end) {
			found.Incidents = append(found.Incidents, i)
		}
	}
	return found, nil
}
