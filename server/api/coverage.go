package api

import (
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/console"
)

const (
	defaultTimelineHours = 24
	maxTimelineHours     = 31 * 24
	// maxMarks limits the events per member that are marked on a timeline. storyEvents and storyDays limit how far back
	// the summary of a guest's last change (its story) goes.
	maxMarks    = 500
	storyEvents = 300
	storyDays   = 90
	// maxZoneOffset is the most by which the start of a month can differ between time zones.
	maxZoneOffset = 26 * time.Hour
)

// parseMonth returns the requested month and its bounds.
func parseMonth(v url.Values, now time.Time) (month string, from, to time.Time, err error) {
	if from, to, err = availability.Month(v.Get("month"), now); err != nil {
		return "", from, to, console.Errorf(console.CodeInvalid, "month %q: specify one like 2026-12", v.Get("month"))
	}
	month = from.Format("2006-01")
	for name, at := range map[string]*time.Time{"from": &from, "to": &to} {
		text := v.Get(name)
		if text == "" {
			continue
		}
		t, err := time.Parse(time.RFC3339, text)
		if err != nil || t.Sub(*at).Abs() > maxZoneOffset {
			return "", from, to, console.Errorf(console.CodeInvalid, "%s %q: specify the time at which %s begins or ends where you are, like 2026-11-30T23:00:00Z", name, text, month)
		}
		*at = t
	}
	return month, from, to, nil
}

// coverage returns the monthly availability report: for each guest, how long it was protected, unprotected and down,
// compared with its service level objective.
func (s *Server) coverage(r *http.Request) (any, error) {
	now := time.Now()
	month, from, to, err := parseMonth(r.URL.Query(), now)
	if err != nil {
		return nil, err
	}
	all := []console.Coverage{}
	if from.After(now) {
		return all, nil
	}
	h, err := s.d.Availability().History(r.Context(), from, to, "")
	if err != nil {
		return nil, err
	}
	objectives := availability.Objectives(s.d.Node().Documents(availability.ObjectiveKind))
	for _, name := range h.Guests() {
		if c, known := h.In(name, month, from, to, objectives[name]); known {
			all = append(all, c)
		}
	}
	return all, nil
}

// timeline returns a guest's protection states over the last hours, and the events in that period.
func (s *Server) timeline(r *http.Request) (any, error) {
	name := r.PathValue("name")
	if _, err := s.d.Node().Find(name); err != nil {
		return nil, err
	}
	hours := defaultTimelineHours
	if t := r.URL.Query().Get("hours"); t != "" {
		var err error
		if hours, err = strconv.Atoi(t); err != nil || hours < 1 || hours > maxTimelineHours {
			return nil, console.Errorf(console.CodeInvalid, "hours %q: between 1 and %d", t, maxTimelineHours)
		}
	}
	now := time.Now()
	from := now.Add(-time.Duration(hours) * time.Hour)
	h, err := s.d.Availability().History(r.Context(), from, now, name)
	if err != nil {
		return nil, err
	}
	events := s.d.Availability().EventsOf(r.Context(), name, from, maxMarks)
	return &console.Timeline{Spans: availability.Spans(h.Of(name, from, now)), Marks: availability.Marks(events)}, nil
}

// story summarizes a guest's last change. It names the user from the event log, so it requires access to that log.
func (s *Server) story(r *http.Request) (any, error) {
	a, err := s.d.Node().Find(r.PathValue("name"))
	if err != nil {
		return nil, err
	}
	now := time.Now()
	from, refreshed := now.AddDate(0, 0, -storyDays), s.refreshIncidents(r)
	scene := availability.StoryInput{Guest: a.Guest, Events: s.d.Availability().EventsOf(r.Context(), a.Guest, from, storyEvents), Location: now.Location()}
	if h, err := s.d.Availability().History(r.Context(), from, now, a.Guest); err == nil { // otherwise the story has less detail
		scene.Before = h.Of(a.Guest, from, now)
	}
	s.d.Reports().Around(r.Context(), a, reportTimeout)
	scene.Now, scene.Halted = s.d.Reports().Health(a).Reported(), a.Halted != ""
	if a.Runs() {
		scene.Primary, scene.Replica = a.Primary.Host, a.Replica.Host
	}
	scene.Incidents, _ = s.incidentLog.Incidents(r.Context(), refreshed, reportTimeout)
	story := availability.Explain(scene)
	return &story, nil
}
