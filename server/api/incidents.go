package api

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	incidentsShown, incidentsInStatus = 50, 3
	// How long to wait for the members' logs: in an incident query, and in the status or a page.
	incidentsWait, incidentsBriefWait = 8 * time.Second, 300 * time.Millisecond
)

// incidentSource is overview.Overview.
type incidentSource interface {
	RefreshIncidents(age time.Duration) <-chan struct{}
	Incidents(ctx context.Context, refreshed <-chan struct{}, timeout time.Duration) ([]incident.Incident, []string)
}

// refreshIncidents starts reading new records. Open pages and polling clients share a result.
func (s *Server) refreshIncidents(r *http.Request) <-chan struct{} {
	if isFromPage(r) || r.Header.Get(ifNoneMatch) != "" {
		return s.incidentLog.RefreshIncidents(time.Second)
	}
	return s.incidentLog.RefreshIncidents(0)
}

func (s *Server) allIncidents(r *http.Request) ([]console.Incident, []string) {
	return s.incidentLog.Incidents(r.Context(), s.refreshIncidents(r), incidentsWait)
}

func selectIncidents(all []console.Incident, q console.IncidentsQuery) console.Incidents {
	out := console.Incidents{Incidents: []console.Incident{}}
	for _, i := range all {
		switch {
		case q.Unacknowledged && i.Acknowledged != nil, i.At.Before(q.Since), !q.Until.IsZero() && !i.At.Before(q.Until):
		case q.Guest != "" && !slices.ContainsFunc(i.Effects, func(e incident.Effect) bool { return e.Guest == q.Guest }):
		case len(out.Incidents) < q.Limit:
			out.Incidents = append(out.Incidents, i.Brief())
		default:
			out.More++
		}
	}
	return out
}

// leadingIncidents returns the unacknowledged incidents that the status shows: open ones first, then by severity, then
// the newest.
func leadingIncidents(all []console.Incident) console.Incidents {
	all = slices.DeleteFunc(all, func(i console.Incident) bool { return i.Acknowledged != nil })
	rank := func(i console.Incident) int {
		return slices.Index([]bool{i.Open(), i.Severity() == alarms.Critical, true}, true)
	}
	slices.SortStableFunc(all, func(a, b console.Incident) int { return rank(a) - rank(b) })
	return selectIncidents(all, console.IncidentsQuery{Limit: incidentsInStatus})
}

func parseIncidentsQuery(v url.Values) (q console.IncidentsQuery, err error) {
	q = console.IncidentsQuery{Guest: v.Get("guest"), Unacknowledged: v.Get("unacknowledged") == "1", Limit: incidentsShown}
	if text := v.Get("limit"); text != "" {
		if q.Limit, err = strconv.Atoi(text); err != nil || q.Limit < 1 || q.Limit > console.MaxIncidents {
			return q, console.Errorf(console.CodeInvalid, "limit %q: specify a number from 1 to %d", textfmt.Short(text, nameBytes), console.MaxIncidents)
		}
	}
	for name, at := range map[string]*time.Time{"since": &q.Since, "until": &q.Until} {
		if text := v.Get(name); text != "" {
			if *at, err = time.Parse(time.RFC3339, text); err != nil {
				return q, console.Errorf(console.CodeInvalid, "%s %q: specify a time like 2026-12-03T02:28:00Z", name, textfmt.Short(text, nameBytes))
			}
		}
	}
	return q, nil
}

func (s *Server) incidents(r *http.Request) (any, error) {
	q, err := parseIncidentsQuery(r.URL.Query())
	if err != nil {
		return nil, err
	}
	all, warnings := s.allIncidents(r)
	out := selectIncidents(all, q)
	if out.Warnings = warnings; q.Guest != "" && len(out.Incidents) == 0 {
		_, err = s.d.Node().Find(q.Guest) // a typo must not read as good news
	}
	return out, err
}

func (s *Server) incident(r *http.Request) (any, error) { return s.findIncident(r) }

func (s *Server) findIncident(r *http.Request) (console.Incident, error) {
	id := r.PathValue("id")
	all, _ := s.allIncidents(r)
	switch all = slices.DeleteFunc(all, func(i console.Incident) bool { return !strings.HasPrefix(i.ID, id) }); len(all) {
	case 0:
		return console.Incident{}, console.Errorf(console.CodeRefused, "incident %q was not found: `pollux incident list` shows the IDs", textfmt.Short(id, nameBytes))
	case 1:
		return all[0], nil
	}
	return console.Incident{}, console.Errorf(console.CodeInvalid, "%q matches %d incidents: use a longer prefix", id, len(all))
}

// AcknowledgeIncident only writes an event, so it needs no quorum.
var AcknowledgeIncident = declare(Declaration{
	Name: "acknowledge-incident", Route: "POST /api/v1/incidents/{id}/acknowledge", Summary: "Acknowledge an incident",
	Roles: staff,
	Audit: logged("acknowledge", "acknowledged", "an incident[ {id}][ with the note {note}]", 0),
}, func(c *call, q *console.AcknowledgeRequest, i *console.Incident) (_ action, err error) {
	if err := checkAcknowledgementNote(q.Note); err != nil {
		return nil, err
	}
	if *i, err = c.findIncident(c.r); err != nil || i.Acknowledged != nil {
		return nil, err
	}
	return func() error {
		if err := c.record("", incident.Detail{Mark: incident.MarkAcknowledged, ID: i.ID, Revision: i.Revision(), Note: q.Note}.Map()); err != nil {
			return err
		}
		i.Acknowledged = &alarms.Acknowledgement{By: q.Operator, At: time.Now().UTC().Truncate(time.Second), Note: q.Note}
		c.incidentLog.Incidents(c.ctx, c.incidentLog.RefreshIncidents(0), incidentsBriefWait) // so that the next page shows it
		return nil
	}, nil
})

// incidents adds the unacknowledged incidents, and the last failover of each existing guest. Unlike alarms, both
// outlast the recovery.
func (e *exposition) incidents(all []console.Incident, guests []console.Guest) {
	counts, failovers := map[[3]string]float64{}, map[string]int64{}
	for _, i := range all {
		if i.Acknowledged == nil {
			counts[[3]string{string(i.Severity()), string(i.Cause), i.Host}]++
		}
		for _, effect := range i.Effects {
			if effect.Outcome == incident.Continued || effect.Outcome == incident.Restarted || effect.Outcome == incident.FailedOver {
				failovers[effect.Guest] = max(failovers[effect.Guest], effect.At.Unix())
			}
		}
	}
	for labels, n := range counts {
		e.gauge("pollux_unacknowledged_incidents", n, labels[:]...)
	}
	for i := range guests {
		if at, has := failovers[guests[i].Name]; has {
			e.gauge("pollux_guest_failover_timestamp_seconds", float64(at), guests[i].Name)
		}
	}
}
