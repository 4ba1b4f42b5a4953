package alertpolicy

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/incident"
)

// An address that misses both messages of an incident still gets it.
func TestIncidentReachesDeferredAddress(t *testing.T) {
	var w Watch
	var r Record
	at := time.Unix(1_800_000_000, 0)
	subscription := Subscription{Open: true, Incident: func(i incident.Incident) (alarms.Alarm, bool) { return i.Alarm(time.Time.String), true }}
	w.Observe(at, nil)
	w.ObserveIncidents(at, []incident.Incident{{ID: "i", At: at}})
	for range 2 {
		at = at.Add(5 * time.Minute)
		m, next := w.Decide(at, subscription, r)
		r = next.Missed(m, at.Unix(), []Miss{{Address: 1, Tried: true}}).Delivered("a", at.Unix())
	}
	if to, m := w.Retry(at.Add(time.Hour), subscription, r); len(to) != 1 || len(m.Over) != 1 || m.Over[0].ID != "i" {
		t.Errorf("to %v: %+v", to, m)
	}
}
