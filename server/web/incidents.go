package web

import (
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// incidentCard is an incident as pages show it.
type incidentCard struct {
	console.Incident
	May bool // the reader may acknowledge it
}

func (v *pageRequest) incidentCards(all []console.Incident) (cards []incidentCard) {
	for _, i := range all {
		cards = append(cards, incidentCard{i, v.who.can(api.AcknowledgeIncident)})
	}
	return cards
}

// Tone is how urgent it is.
func (c incidentCard) Tone() tone {
	switch {
	case c.Open() && c.Severity() == alarms.Critical:
		return toneCritical
	case c.Open() || c.Acknowledged == nil:
		return toneWarning
	}
	return toneNeutral
}

// Now returns its recovery status, with a time that formatMessage converts to the reader's zone.
func (c incidentCard) Now() string {
	return c.Recovery(func(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") })
}

// Events links to everything that was logged around it.
func (c incidentCard) Events() string {
	const layout = "2006-01-02T15:04"
	at := c.At.UTC()
	return "/events?" + url.Values{"since": {at.Add(-time.Minute).Format(layout)}, "until": {at.Add(5 * time.Minute).Format(layout)}, "tz": {"UTC"}}.Encode()
}

// leadWithIncident makes the first unacknowledged incident the heading, and returns it with the number of the others.
func (v *pageRequest) leadWithIncident(o *view) (lead *incidentCard, others int) {
	st, err := v.status()
	if err != nil || len(st.Incidents) == 0 {
		return nil, 0
	}
	lead = &v.incidentCards(st.Incidents)[0]
	outage := slices.ContainsFunc(lead.Effects, func(e incident.Effect) bool { return e.Outcome == incident.Down || e.Outcome == incident.Crashed })
	if o.Tone != toneCritical || outage && lead.Open() { // it must not hide another outage
		o.Heading, o.Lead = lead.Title, strings.TrimSpace("Now: "+o.Heading+". "+o.Lead)
	}
	if o.Tone != toneCritical {
		o.Tone = lead.Tone()
	}
	return lead, len(st.Incidents) - 1 + st.MoreIncidents
}

func viewIncidents(v *pageRequest) (*view, error) {
	all, err := cachedGet[console.Incidents](v, "/incidents?limit=200")
	if err != nil {
		return nil, err
	}
	o := &view{Heading: "No incidents", Lead: strings.Join(all.Warnings, "; "), Tone: toneOK, Body: struct {
		Incidents []incidentCard
		More      int
	}{v.incidentCards(all.Incidents), all.More}}
	if n := len(slices.DeleteFunc(slices.Clone(all.Incidents), func(i console.Incident) bool { return i.Acknowledged != nil })); n > 0 {
		o.Heading, o.Tone = count(n, "incident is not acknowledged", "incidents are not acknowledged"), toneWarning
	} else if len(all.Incidents) > 0 {
		o.Heading = "All recent incidents are acknowledged"
	}
	return o, nil
}

func viewIncident(v *pageRequest) (*view, error) {
	i, err := cachedGet[console.Incident](v, "/incidents/"+url.PathEscape(v.PathValue("id")))
	if err != nil {
		return nil, err
	}
	card := v.incidentCards([]console.Incident{i})[0]
	return &view{Heading: i.Title, Tone: card.Tone(), Body: card}, nil
}

func acknowledgeIncident(v *pageRequest, q url.Values) (string, *view, error) {
	next := "/incidents"
	if q.Has("overview") {
		next = "/"
	}
	return next, nil, v.run(api.AcknowledgeIncident.Request(v.PathValue("id"), console.AcknowledgeRequest{Note: q.Get("note")}), nil)
}
