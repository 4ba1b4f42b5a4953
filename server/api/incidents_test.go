package api

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/console"
)

type fixedIncidents []console.Incident

func (fixedIncidents) RefreshIncidents(time.Duration) <-chan struct{} { return nil }

func (f fixedIncidents) Incidents(context.Context, <-chan struct{}, time.Duration) ([]console.Incident, []string) {
	return slices.Clone(f), nil
}

func TestSelectIncidents(t *testing.T) {
	day := func(n int) time.Time { return time.Date(2027, 1, n, 0, 0, 0, 0, time.UTC) }
	failover := []incident.Effect{{Guest: "ehr", Outcome: incident.Continued}}
	all := fixedIncidents{
		{ID: "a", At: day(4), Effects: []incident.Effect{{Guest: "lab", Outcome: incident.Repaired}}},
		{ID: "b", At: day(3), Effects: failover, Acknowledged: &alarms.Acknowledgement{}},
		{ID: "c", At: day(2), Effects: failover},
		{ID: "d", At: day(1), Effects: failover, Pending: []string{"ehr"}},
	}
	ids := func(found console.Incidents) (text string) {
		for _, i := range found.Incidents {
			text += i.ID
		}
		return text
	}
	if got := ids(leadingIncidents(slices.Clone(all))); got != "dca" {
		t.Errorf("the status has %s", got)
	}
	for query, want := range map[string]string{
		"": "abcd", "guest=lab": "a", "unacknowledged=1&limit=2": "ac", console.IncidentsQuery{Since: day(2), Until: day(4)}.Encode(): "bc",
		"limit=0": "", "limit=10001": "", "since=yesterday": "",
	} {
		answer, err := (&Server{incidentLog: all}).incidents(httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/?"+query, nil))
		if found, _ := answer.(console.Incidents); ids(found) != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %q, %v", query, ids(found), err)
		}
	}
}
