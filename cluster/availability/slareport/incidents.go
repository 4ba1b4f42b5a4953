package slareport

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// IncidentRow is an incident in the report's time zone.
type IncidentRow struct{ ID, When, Text, AcknowledgedBy string }

// IncidentRows lists the month's incidents, oldest first.
func (r *Report) IncidentRows() (rows []IncidentRow) {
	for _, i := range slices.Backward(r.Incidents) {
		rows = append(rows, IncidentRow{
			ID: textfmt.Text(i.ID), When: i.At.In(r.Month.Location()).Format("2006-01-02 15:04"),
			Text: textfmt.Text(i.Title + ". " + i.Impact + " " + i.Loss), AcknowledgedBy: textfmt.Text(cmp.Or(i.AcknowledgedBy(), "nobody yet")),
		})
	}
	return rows
}

func (r *Report) incidentTable(w io.Writer) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	heading := "\nIncidents:\nID\tWHEN\tACKNOWLEDGED BY\tINCIDENT\n"
	for _, row := range r.IncidentRows() {
		fmt.Fprintf(t, "%s%s\t%s\t%s\t%s\n", heading, row.ID, row.When, row.AcknowledgedBy, row.Text)
		heading = ""
	}
	t.Flush()
	for _, warning := range r.IncidentWarnings {
		fmt.Fprintln(w, "Incidents:", textfmt.Text(warning))
	}
}
