// Package slareport formats the monthly availability of guests for readers who do not operate them: as a table, as CSV,
// or as a printable page.
package slareport

import (
	"cmp"
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Report is a month of all guests.
type Report struct {
	Month  time.Time // its start, in the reader's time zone
	Now    time.Time
	Guests []availability.Coverage

	// Incidents are the month's incidents, newest first. IncidentWarnings explain why some may be missing.
	Incidents        []incident.Incident
	IncidentWarnings []string
}

// New returns a report. now is in the reader's time zone. month is like 2026-12, or empty for the current month.
func New(month string, now time.Time, guests []availability.Coverage) (*Report, error) {
	from, _, err := availability.Month(month, now)
	if err != nil {
		return nil, fmt.Errorf("month %q: specify one like 2026-12", month)
	}
	guests = slices.Clone(guests)
	slices.SortFunc(guests, func(a, b availability.Coverage) int { return cmp.Compare(a.Guest, b.Guest) })
	return &Report{Month: from, Now: now, Guests: guests}, nil
}

// Title names the month, and the report's time if the month is not over.
func (r *Report) Title() string {
	t := r.Month.Format("January 2006")
	if r.Now.Before(r.Month.AddDate(0, 1, 0)) {
		t += " until " + r.Now.Format("2006-01-02 15:04 MST")
	}
	return t
}

// Ran returns the guests known to have been meant to run in the month.
func (r *Report) Ran() []availability.Coverage {
	return slices.DeleteFunc(slices.Clone(r.Guests), func(c availability.Coverage) bool { return observedSeconds(c)+c.UnknownSeconds == 0 })
}

func observedSeconds(c availability.Coverage) int64 {
	return c.ProtectedSeconds + c.MirroredSeconds + unprotectedSeconds(c)
}

func unprotectedSeconds(c availability.Coverage) int64 { return c.UnprotectedSeconds + c.DownSeconds }

// Good reports whether all guests were protected, and observed, for as long as they were meant to run.
func (r *Report) Good() bool {
	all := r.Ran()
	return len(all) > 0 && !slices.ContainsFunc(all, func(c availability.Coverage) bool { return unprotectedSeconds(c)+c.UnknownSeconds > 0 })
}

// Headline summarizes the report in one line. It makes no claim about unobserved time.
func (r *Report) Headline() string {
	all, month := r.Ran(), r.Month.Format("January 2006")
	var from, to time.Time
	var missed []string
	lacking, disputed, longest, unseen := 0, 0, int64(0), false
	for _, c := range all {
		if c.Missed() {
			missed = append(missed, c.Guest)
		}
		if unprotectedSeconds(c) > 0 {
			lacking, longest = lacking+1, max(longest, unprotectedSeconds(c))
			if c.DisputedSeconds >= unprotectedSeconds(c) {
				disputed++
			}
		}
		unseen = unseen || c.UnknownSeconds > 0
		if !c.Since.IsZero() && (from.IsZero() || c.Since.Before(from)) {
			from = c.Since
		}
		if c.Until.After(to) {
			to = c.Until
		}
	}
	while := ""
	if unseen {
		while = " while it was monitored,"
	} else if slices.ContainsFunc(all, func(c availability.Coverage) bool { return observedSeconds(c) < int64(to.Sub(from)/time.Second)-1 }) {
		while = " while it was meant to run,"
	}
	switch {
	case len(r.Guests) == 0:
		return "There is no data for any guest in " + month
	case len(all) == 0 && slices.ContainsFunc(r.Guests, func(c availability.Coverage) bool { return c.Starting }):
		return "No guest has run yet in " + month
	case len(all) == 0:
		return "No guest was meant to run in " + month
	case from.IsZero():
		return "No guest was monitored in " + month
	case lacking > 0 && disputed == lacking:
		return fmt.Sprintf("Members disagree whether every guest was %s%s %s", r.level(), while, r.span(from, to))
	case len(missed) > 0:
		return fmt.Sprintf("%s missed the objective in %s: %s", textfmt.Count(len(missed), "guest"), month, listOrCount(missed))
	case slices.ContainsFunc(all, func(c availability.Coverage) bool { return c.DownSeconds > 0 }):
		return fmt.Sprintf("%d of %s spent time down or unprotected in %s, %s at most", lacking, textfmt.Count(len(all), "guest"), month, Time(longest))
	case lacking > 0:
		return fmt.Sprintf("%d of %s ran unprotected in %s, for %s at most", lacking, textfmt.Count(len(all), "guest"), month, Time(longest))
	}
	return fmt.Sprintf("Every guest was %s%s %s", r.level(), while, r.span(from, to))
}

// Mirrors reports whether any guest was mirrored. Only then do tables have a column for it.
func (r *Report) Mirrors() bool {
	return slices.ContainsFunc(r.Guests, func(c availability.Coverage) bool { return c.MirroredSeconds > 0 })
}

// level names the protection that guests had while all was well.
func (r *Report) level() string {
	switch {
	case !r.Mirrors():
		return "protected"
	case slices.ContainsFunc(r.Guests, func(c availability.Coverage) bool { return c.ProtectedSeconds > 0 }):
		return "protected or mirrored"
	}
	return "mirrored"
}

// recent is how old the last observation may be and still count as current.
const recent = 2 * time.Minute

// span describes the observed period. Its bounds are rounded inwards.
func (r *Report) span(from, to time.Time) string {
	month, end := r.Month.Format("January 2006"), r.Month.AddDate(0, 1, 0)
	clock := func(t time.Time) string { return t.In(r.Month.Location()).Format("15:04 on 2 January 2006") }
	since, whole := "the beginning of "+month, !from.After(r.Month)
	if !whole {
		since = clock(from.Add(time.Minute - 1).Truncate(time.Minute))
	}
	switch {
	case !to.Before(end) && whole:
		return "throughout " + month
	case !to.Before(end):
		return "from " + since + " to the end of the month"
	case r.Now.Sub(to) < recent:
		return "since " + since
	}
	return "from " + since + " to " + clock(to)
}

// Remarks returns the sentences that qualify the headline.
func (r *Report) Remarks() (all []string) {
	var unseen, never, starting, mirrored guestSet
	disputes := map[[2]string]*guestSet{} // by observers and dissenters
	for _, c := range r.Guests {
		switch {
		case c.Starting:
			starting.add(c.Guest, 0)
		case observedSeconds(c)+c.UnknownSeconds == 0:
			never.add(c.Guest, 0)
		}
		if c.MirroredSeconds > 0 {
			mirrored.add(c.Guest, c.MirroredSeconds)
		}
		if c.UnknownSeconds > 0 {
			unseen.add(c.Guest, c.UnknownSeconds)
		}
		for _, d := range c.Disputes {
			who := [2]string{joinAnd(d.Members), joinAnd(d.Others)}
			if disputes[who] == nil {
				disputes[who] = &guestSet{}
			}
			disputes[who].add(c.Guest, d.Seconds)
		}
	}
	if len(mirrored.guests) > 0 {
		all = append(all, fmt.Sprintf("Mirrored for %s: %s. A mirrored guest restarts if its host is lost, which counts as downtime.", mirrored.time(), listOrCount(mirrored.guests)))
	}
	if len(unseen.guests) > 0 {
		all = append(all, fmt.Sprintf("There is no data for %s for %s.", listOrCount(unseen.guests), unseen.time()))
	}
	for _, who := range slices.SortedFunc(maps.Keys(disputes), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }) {
		all = append(all, fmt.Sprintf("According to %s, but not to %s, %s ran unprotected for %s.", who[0], who[1], listOrCount(disputes[who].guests), disputes[who].time()))
	}
	if len(disputes) > 0 {
		all = append(all, "Where members disagree, the worse state counts.")
	}
	if len(starting.guests) > 0 {
		all = append(all, fmt.Sprintf("Starting: %s.", listOrCount(starting.guests)))
	}
	if len(never.guests) > 0 {
		all = append(all, fmt.Sprintf("Not meant to run: %s.", listOrCount(never.guests)))
	}
	return all
}

// guestSet holds the guests that share a remark, and the longest time among them.
type guestSet struct {
	guests  []string
	longest int64
}

func (f *guestSet) add(guest string, seconds int64) {
	if !slices.Contains(f.guests, guest) {
		f.guests = append(f.guests, guest)
	}
	f.longest = max(f.longest, seconds)
}

func (f *guestSet) time() string {
	if len(f.guests) > 1 {
		return "up to " + Time(f.longest)
	}
	return Time(f.longest)
}

// listOrCount lists names, or gives their number if there are many.
func listOrCount(names []string) string {
	if len(names) > 5 {
		return textfmt.Count(len(names), "guest")
	}
	return joinAnd(names)
}

func joinAnd(names []string) string {
	if n := len(names) - 1; n > 0 {
		return strings.Join(names[:n], ", ") + " and " + names[n]
	}
	return strings.Join(names, "")
}

// Share formats the percentage of the time in which a guest was protected, of the observed time in which it was meant
// to run.
func Share(c availability.Coverage) string { return share(c.ProtectedSeconds, observedSeconds(c)) }

func mirroredShare(c availability.Coverage) string {
	return share(c.MirroredSeconds, observedSeconds(c))
}

func share(seconds, seen int64) string {
	if seen == 0 {
		return "-"
	}
	// Round down, so that 100 % means all of the time.
	return strconv.FormatFloat(float64(seconds*100_000/seen)/1000, 'f', 3, 64) + " %"
}

// Time formats a number of seconds as a duration.
func Time(seconds int64) string {
	if seconds < 0 {
		return "-" + Time(-seconds)
	}
	days, rest := seconds/86400, time.Duration(seconds%86400)*time.Second
	text := strings.TrimSuffix(rest.String(), "m0s")
	if text != rest.String() {
		text += "m"
	}
	text = strings.TrimSuffix(text, "h0m")
	if text != rest.String() && !strings.HasSuffix(text, "m") && !strings.HasSuffix(text, "s") {
		text += "h"
	}
	switch {
	case days == 0:
		return text
	case rest == 0:
		return fmt.Sprintf("%dd", days)
	}
	return fmt.Sprintf("%dd%s", days, text)
}

// Objective formats how long a guest may be unprotected.
func Objective(c availability.Coverage) string {
	if c.MaxSeconds == 0 {
		return "-"
	}
	return Time(c.MaxSeconds)
}

// Left formats what remains of a guest's objective.
func Left(c availability.Coverage) string {
	switch {
	case c.MaxSeconds == 0:
		return "-"
	case c.LeftSeconds < 0:
		return "missed by " + Time(-c.LeftSeconds)
	}
	return Time(c.LeftSeconds)
}

// Since formats when a guest was first observed while meant to run, in the reader's time zone.
func (r *Report) Since(c availability.Coverage) string {
	if c.Since.IsZero() {
		return "-"
	}
	return c.Since.In(r.Month.Location()).Format("2006-01-02 15:04")
}

// Who describes which members observed a state, and which did not.
func Who(d availability.Dispute) string {
	return fmt.Sprintf("%s according to %s, but not to %s", d.State, joinAnd(d.Members), joinAnd(d.Others))
}

// Why describes a cause and its effect.
func Why(c availability.Cause) string {
	switch {
	case c.Down:
		return "down: " + c.Text
	case c.Excused:
		return c.Text + " (does not count)"
	}
	return c.Text
}

// Table writes the report for a terminal.
func (r *Report) Table(w io.Writer) {
	defer r.incidentTable(w)
	fmt.Fprintln(w, r.Title())
	if summary := r.Summary(); summary != "" {
		fmt.Fprintln(w, summary+".")
	}
	fmt.Fprintln(w, textfmt.Text(r.Headline())+".")
	for _, x := range r.Remarks() {
		fmt.Fprintln(w, textfmt.Text(x))
	}
	all := r.Ran()
	if len(all) == 0 {
		return
	}
	fmt.Fprintln(w)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	mirrors := r.Mirrors()
	row := func(cells ...string) {
		if !mirrors {
			cells = slices.Delete(cells, 6, 7)
		}
		fmt.Fprintln(t, strings.Join(cells, "\t"))
	}
	row("GUEST", "UPTIME", "DOWN", "INCIDENTS", "SINCE", "PROTECTED", "MIRRORED", "UNPROTECTED", "NOT KNOWN", "OBJECTIVE", "LEFT")
	for _, c := range all {
		row(textfmt.Text(c.Guest), Uptime(c), Time(c.DownSeconds), strconv.Itoa(r.IncidentsOf(c.Guest)), r.Since(c), Share(c), mirroredShare(c), Time(c.UnprotectedSeconds), Time(c.UnknownSeconds), Objective(c), Left(c))
	}
	t.Flush()
	list := func(heading string, lines func(availability.Coverage) [][2]string) {
		for _, c := range all {
			for _, x := range lines(c) {
				fmt.Fprintf(t, "%s%s\t%s\t%s\n", heading, textfmt.Text(c.Guest), x[0], textfmt.Text(x[1]))
				heading = ""
			}
		}
		t.Flush()
	}
	list("\nWhy:\n", func(c availability.Coverage) (lines [][2]string) {
		for _, x := range c.Causes {
			lines = append(lines, [2]string{Time(x.Seconds), Why(x)})
		}
		return lines
	})
	list("\nMembers disagree:\n", func(c availability.Coverage) (lines [][2]string) {
		for _, x := range c.Disputes {
			lines = append(lines, [2]string{Time(x.Seconds), Who(x)})
		}
		return lines
	})
}

// SeenColumns names the columns that Seen fills, which come last in each CSV file.
var SeenColumns = []string{"since", "until", "disputed_seconds", "disputes", "mirrored_seconds", "uptime_percent", "incidents",
	"one_copy_planned_seconds", "one_copy_unplanned_seconds"}

// Seen returns the values of SeenColumns.
func (r *Report) Seen(c availability.Coverage) []string {
	row, uptime, incidents := r.Row(c), "", ""
	if row.UptimePercent != nil {
		uptime = strconv.FormatFloat(*row.UptimePercent, 'f', 3, 64)
	}
	if row.Incidents != nil {
		incidents = strconv.Itoa(*row.Incidents)
	}
	clock := func(t time.Time) string {
		if t.IsZero() {
			return ""
		}
		return t.Format(time.RFC3339)
	}
	var who []string
	for _, d := range c.Disputes {
		who = append(who, fmt.Sprintf("%s (%s)", Who(d), Time(d.Seconds)))
	}
	return []string{clock(c.Since), clock(c.Until), strconv.FormatInt(c.DisputedSeconds, 10), strings.Join(who, "; "), strconv.FormatInt(c.MirroredSeconds, 10), uptime, incidents,
		strconv.FormatInt(c.OneCopyPlannedSeconds, 10), strconv.FormatInt(c.OneCopyUnplannedSeconds, 10)}
}

// CSV writes a line for each guest and cause, and one for each guest without any.
func (r *Report) CSV(w io.Writer) error {
	lines := []string{textfmt.CSV(append([]string{"guest", "month", "protected_seconds", "unprotected_seconds", "down_seconds", "unknown_seconds", "max_seconds", "left_seconds", "cause_seconds", "cause", "cause_host", "cause_text"}, SeenColumns...)...)}
	number := func(n int64) string { return strconv.FormatInt(n, 10) }
	for _, c := range r.Guests {
		most, left := "", ""
		if c.MaxSeconds > 0 {
			most, left = number(c.MaxSeconds), number(c.LeftSeconds)
		}
		begin := []string{c.Guest, c.Month, number(c.ProtectedSeconds), number(c.UnprotectedSeconds), number(c.DownSeconds), number(c.UnknownSeconds), most, left}
		end := r.Seen(c)
		if len(c.Causes) == 0 {
			lines = append(lines, textfmt.CSV(slices.Concat(begin, []string{"", "", "", ""}, end)...))
		}
		for _, x := range c.Causes {
			lines = append(lines, textfmt.CSV(slices.Concat(begin, []string{number(x.Seconds), x.Code, x.Host, Why(x)}, end)...))
		}
	}
	_, err := io.WriteString(w, strings.Join(lines, "\n")+"\n")
	return err
}

//go:embed page.html
var pageText string

var page = template.Must(template.New("page").Funcs(template.FuncMap{
	"uptime": Uptime, "share": Share, "mirrored": mirroredShare, "time": Time, "objective": Objective, "left": Left, "why": Why, "who": Who,
}).Parse(pageText))

// HTML writes the report as a self-contained page.
func (r *Report) HTML(w io.Writer) error { return page.Execute(w, r) }
