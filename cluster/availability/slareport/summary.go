package slareport

import (
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Summary gives the uptime, downtime and incidents of all guests together. It is empty if no guest was observed.
func (r *Report) Summary() string {
	var total availability.Coverage
	down := 0
	for _, c := range r.Guests {
		total.ProtectedSeconds += observedSeconds(c) - c.DownSeconds
		total.OneCopyPlannedSeconds += c.OneCopyPlannedSeconds
		total.OneCopyUnplannedSeconds += c.OneCopyUnplannedSeconds
		if total.DownSeconds += c.DownSeconds; c.DownSeconds > 0 {
			down++
		}
	}
	if total.Uptime() == nil {
		return ""
	}
	downtime, incidents := "no downtime", textfmt.Count(len(r.Incidents), "incident")
	if down > 0 {
		downtime = fmt.Sprintf("%s of downtime (%s)", Time(total.DownSeconds), textfmt.Count(down, "guest"))
	}
	switch {
	case len(r.IncidentWarnings) > 0:
		incidents = "at least " + incidents
	case len(r.Incidents) == 0:
		incidents = "no incidents"
	}
	text := fmt.Sprintf("Uptime %s in %s: %s, %s", Uptime(total), r.Month.Format("January 2006"), downtime, incidents)
	if planned, unplanned := total.OneCopyPlannedSeconds, total.OneCopyUnplannedSeconds; planned+unplanned > 0 {
		text += fmt.Sprintf("; time with one copy: %s planned, %s unplanned", Time(planned), Time(unplanned))
	}
	return text
}

// Uptime formats the percentage of the observed time in which a guest ran.
func Uptime(c availability.Coverage) string {
	return share(observedSeconds(c)-c.DownSeconds, observedSeconds(c))
}

// IncidentsOf counts the month's incidents that affected a guest.
func (r *Report) IncidentsOf(guest string) (n int) {
	for _, i := range r.Incidents {
		if slices.ContainsFunc(i.Effects, func(e incident.Effect) bool { return e.Guest == guest }) {
			n++
		}
	}
	return n
}

// Row is a guest's line of a report in JSON.
type Row struct {
	availability.Coverage
	// Incidents is absent if they could not all be read.
	Incidents *int `json:"incidents,omitempty"`
}

// Row completes a guest's figures. A member of an earlier version reports no uptime.
func (r *Report) Row(c availability.Coverage) Row {
	row := Row{Coverage: c}
	if row.UptimePercent = c.Uptime(); len(r.IncidentWarnings) == 0 {
		row.Incidents = new(r.IncidentsOf(c.Guest))
	}
	return row
}

// Rows returns the Row of each guest.
func (r *Report) Rows() []Row {
	rows := make([]Row, len(r.Guests))
	for i, c := range r.Guests {
		rows[i] = r.Row(c)
	}
	return rows
}
