package web

import (
	"net/url"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/schedule"
	"github.com/pollux-ha/pollux/server/api"
)

// viewWindow shows the form for scheduling maintenance.
func viewWindow(v *pageRequest) (*view, error) {
	q, err := v.openWindow()
	return windowForm(v.PathValue("name"), q, fieldErrors{}), err
}

func (v *pageRequest) openWindow() (url.Values, error) {
	m, err := v.findMember()
	if err != nil {
		return nil, err
	}
	q := url.Values{}
	if m.Window != nil {
		q.Set("note", m.Window.Note)
	} else if m.Maintenance != nil {
		q.Set("note", m.Maintenance.Note)
	}
	return opening(q, m.MaintenanceRevision), nil
}

func windowForm(host string, q url.Values, wrong fieldErrors) *view {
	s := sheet{Basis: basis(q), Button: "Schedule maintenance", Back: "/hosts/" + url.PathEscape(host), Groups: []group{{Inputs: []input{
		{Name: "from", Label: "Start", Value: q.Get("from"), Help: "For example 22:00 or 2027-03-27 22:00. Empty: now, or already started"},
		{Name: "until", Label: "End", Value: q.Get("until"), Must: true, Help: "For example 04:00 or 2027-03-28 04:00"},
		{Name: "zone", ID: "readers-zone", Label: "Time zone", Value: q.Get("zone"), Must: true, Help: "For example Europe/Berlin"},
		{Name: "note", Label: "Reason", Value: q.Get("note")},
	}}}}
	wrong.assignTo(&s)
	return &view{Heading: "Maintenance window for " + host, Body: s,
		Lead: "The host is evacuated at the start, and its replicas are resynchronized at the end. If it is still needed at the start, an alarm is raised. Nothing is powered off."}
}

func submitWindow(v *pageRequest, q url.Values) (string, *view, error) {
	host, wrong := v.PathValue("name"), fieldErrors{}
	back := "/hosts/" + url.PathEscape(host)
	from, until, now := time.Now(), time.Time{}, strings.TrimSpace(q.Get("from")) == ""
	zone, err := schedule.Zone(strings.TrimSpace(q.Get("zone")))
	if wrong.add("readers-zone", err); err == nil {
		if !now {
			from, err = schedule.ParseTime(q.Get("from"), zone, from)
			wrong.add("from", err)
		}
		until, err = schedule.ParseTime(q.Get("until"), zone, from)
		wrong.add("until", err)
	}
	var planned console.PlannedMaintenance
	switch note := strings.TrimSpace(q.Get("note")); {
	case len(wrong) > 0:
		err = console.Errorf(console.CodeInvalid, "invalid form data")
	case now:
		err = v.run(api.SetMaintenance.Request(host, console.MaintenanceRequest{On: true, Until: until, Note: note, Wait: noWait}).FromForm(q.Get(revisionField)), nil)
	default:
		err = v.run(api.PlanMaintenance.Request(host, console.PlanMaintenanceRequest{From: from, Until: until, Note: note}).FromForm(q.Get(revisionField)), &planned)
	}
	switch {
	case err != nil:
		if q, err = v.reopen(q, err, v.openWindow); len(wrong) == 0 {
			wrong.add("", err)
		}
		again := windowForm(host, q, wrong)
		again.status = asError(err).Code.HTTPStatus()
		return "", again, nil
	case len(planned.Warnings) > 0:
		return "", &view{form: "operation", Heading: "Maintenance of " + host + " is scheduled, but might not be able to start", Tone: toneWarning,
			Body: offer{Title: "Warnings", Page: back, Answer: strings.Join(planned.Warnings, "\n")}}, nil
	}
	return back, nil, nil
}

func cancelWindow(v *pageRequest, _ url.Values) (string, *view, error) {
	host := url.PathEscape(v.PathValue("name"))
	return "/hosts/" + host, nil, v.run(api.CancelMaintenance.Request(v.PathValue("name"), console.CallOffMaintenanceRequest{}), nil)
}

// Ends reports whether the member is in maintenance that ends automatically.
func (m member) Ends() bool { return m.Maintenance != nil && !m.Maintenance.Until.IsZero() }
