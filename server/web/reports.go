package web

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/availability/slareport"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfile"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// report returns the report of the requested month, by default the current one, with the most downtime first.
func (v *pageRequest) report() (*slareport.Report, error) {
	now := time.Now()
	month := cmp.Or(v.URL.Query().Get("month"), now.Format("2006-01"))
	at, err := time.ParseInLocation("2006-01", month, now.Location())
	if err != nil {
		return nil, console.Errorf(console.CodeInvalid, "invalid month %q: use the format 2026-12", month)
	}
	found, err := cachedGetFor[[]console.Coverage](v, "/coverage?month="+at.Format("2006-01"), historyTTL, false)
	if err != nil {
		return nil, err
	}
	r, err := slareport.New(month, now, found)
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(r.Guests, func(a, b console.Coverage) int {
		return cmp.Or(cmp.Compare(b.DownSeconds, a.DownSeconds), cmp.Compare(b.UnprotectedSeconds, a.UnprotectedSeconds))
	})
	query := console.IncidentsQuery{Since: r.Month, Until: r.Month.AddDate(0, 1, 0), Limit: console.MaxIncidents}
	incidents, err := cachedGetFor[console.Incidents](v, "/incidents?"+query.Encode(), historyTTL, false)
	if r.Incidents, r.IncidentWarnings = incidents.Incidents, incidents.Warnings; err != nil {
		r.IncidentWarnings = []string{"they could not be read: " + err.Error()}
	}
	return r, nil
}

func viewReports(v *pageRequest) (*view, error) {
	r, err := v.report()
	if err != nil {
		return nil, err
	}
	o := &view{Heading: r.Headline(), Lead: strings.Join(r.Remarks(), " "), Tone: toneNeutral, Zone: memberZone()}
	if summary := r.Summary(); summary != "" {
		o.Heading, o.Lead = summary, strings.TrimSpace(o.Heading+". "+o.Lead)
	}
	switch {
	case r.Good():
		o.Tone = toneOK
	case slices.ContainsFunc(r.Guests, func(c console.Coverage) bool { return c.Missed() || c.DownSeconds > 0 }):
		o.Tone = toneWarning
	}
	var next string
	if month := r.Month.AddDate(0, 1, 0); month.Before(time.Now()) {
		next = month.Format("2006-01")
	}
	o.Body = struct {
		*slareport.Report
		Shown, Before, Next string
	}{r, r.Month.Format("2006-01"), r.Month.AddDate(0, -1, 0).Format("2006-01"), next}
	return o, nil
}

// download sends a month's report as CSV or JSON.
func (w *Web) download(rw http.ResponseWriter, r *http.Request) {
	v, err := w.newPageRequest(r)
	if err != nil {
		w.fail(rw, r, err)
		return
	}
	month, err := v.report()
	if err != nil {
		w.fail(rw, r, err)
		return
	}
	rw.Header().Set("Content-Disposition", "attachment; filename=pollux-"+month.Month.Format("2006-01")+path.Ext(r.URL.Path))
	if path.Ext(r.URL.Path) == ".json" {
		rw.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(rw).Encode(month.Rows())
		return
	}
	rw.Header().Set("Content-Type", "text/csv; charset=utf-8")
	fmt.Fprint(rw, textfile.BOM)
	line := func(cells ...string) { fmt.Fprint(rw, textfmt.CSV(cells...)+"\r\n") }
	line(append([]string{"guest", "month", "protected_seconds", "unprotected_seconds", "down_seconds", "unknown_seconds", "max_seconds", "left_seconds", "causes"}, slareport.SeenColumns...)...)
	whole := func(n int64) string { return strconv.FormatInt(n, 10) }
	for _, c := range month.Guests {
		var causes []string
		for _, cause := range c.Causes {
			causes = append(causes, fmt.Sprintf("%s (%s)", cause.Text, span(float64(cause.Seconds))))
		}
		line(append([]string{c.Guest, c.Month, whole(c.ProtectedSeconds), whole(c.UnprotectedSeconds), whole(c.DownSeconds), whole(c.UnknownSeconds), whole(c.MaxSeconds), whole(c.LeftSeconds), strings.Join(causes, "; ")}, month.Seen(c)...)...)
	}
}
