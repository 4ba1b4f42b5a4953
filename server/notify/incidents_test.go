package notify

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/cluster/incident"
)

func (h *hall) allIncidents(context.Context) (all []incident.Incident) {
	h.set(func() { all = slices.Clone(h.incidents) })
	return all
}

// failover adds an incident of the guest ehr.
func (h *hall) failover(i incident.Incident) {
	i.At, i.Effects = time.Now(), []incident.Effect{{Guest: "ehr", Outcome: incident.Continued, Count: 1}}
	h.set(func() { h.incidents = slices.Insert(h.incidents, 0, i) })
}

// withReceiver runs a test under fake time, with a receiver named r.
func withReceiver(t *testing.T, change func(*alert.Receiver), test func(t *testing.T, h *hall, end func(string))) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		h, r := openHall(), receiver("r")
		end := h.begin(t)
		if change != nil {
			change(&r)
		}
		if err := h.notifier("a").Add(t.Context(), r, false, "op"); err != nil {
			t.Fatal(err)
		}
		test(t, h, end)
	})
}

func asWebhook(r *alert.Receiver) {
	*r = alert.Receiver{}
	r.Name, r.Kind, r.URL = "r", alert.Webhook, "https://hooks.example"
	r.SetDefaults()
}

// The sender fails with the host, and the next one before the end. Each time the incident and its alarms are one message.
func TestIncidentWithAlarms(t *testing.T) {
	withReceiver(t, nil, func(t *testing.T, h *hall, end func(string)) {
		end("w")
		h.failover(incident.Incident{ID: "i", Pending: []string{"ehr"}})
		time.Sleep(12 * time.Second)
		h.raise("x", "y")
		time.Sleep(time.Hour)
		h.expect(t, "the failure", "a r new:i new:x new:y")
		h.set(func() { h.incidents[0].Pending = nil })
		time.Sleep(8 * time.Second)
		h.clear("x", "y")
		end("a")
		time.Sleep(time.Hour)
		h.expect(t, "the recovery", "b r over:i over:x over:y")
	})
}

func TestShortIncidentOutlastsReceiverOutage(t *testing.T) {
	for _, kind := range []func(*alert.Receiver){nil, asWebhook} {
		withReceiver(t, kind, func(t *testing.T, h *hall, _ func(string)) {
			h.set(func() { h.lame = map[string]bool{"a": true, "b": true, "w": true} })
			h.failover(incident.Incident{ID: "i", Acknowledged: &alarms.Acknowledgement{By: "ada"}})
			time.Sleep(10 * time.Minute)
			h.set(func() { h.lame["b"] = false })
			time.Sleep(30 * time.Minute)
			h.expect(t, "the receiver is back", "b r new:i", "b r over:i")
		})
	}
}

func TestFlappingHostIsBatched(t *testing.T) {
	for _, kind := range []func(*alert.Receiver){nil, asWebhook} {
		withReceiver(t, kind, func(t *testing.T, h *hall, end func(string)) {
			end("a")
			end("b")
			const failures = 300 // more than a record remembers
			for n := range failures {
				h.failover(incident.Incident{ID: fmt.Sprintf("%03d", n), Recurring: n >= 2})
				time.Sleep(time.Hour / failures)
			}
			time.Sleep(35 * time.Minute)
			messages := h.got()
			if len(messages) > 10 {
				t.Errorf("%d messages", len(messages))
			}
			for n := range failures {
				for _, what := range []string{"new", "over"} {
					if times := strings.Count(strings.Join(messages, " "), fmt.Sprintf("%s:%03d", what, n)); times != 1 {
						t.Fatalf("incident %d was %s %d times", n, what, times)
					}
				}
			}
		})
	}
}

func TestIncidentFilters(t *testing.T) {
	withReceiver(t, func(r *alert.Receiver) { r.Guests = []string{"lab"} }, func(t *testing.T, h *hall, _ func(string)) {
		h.failover(incident.Incident{ID: "i"})
		time.Sleep(10 * time.Minute)
		h.expect(t, "another guest")
	})
	withReceiver(t, func(r *alert.Receiver) { r.AfterSeconds = 600 }, func(t *testing.T, h *hall, _ func(string)) {
		h.failover(incident.Incident{ID: "seen", Acknowledged: &alarms.Acknowledgement{By: "ada"}})
		h.failover(incident.Incident{ID: "missed"})
		time.Sleep(9 * time.Minute)
		h.expect(t, "before the escalation")
		time.Sleep(10 * time.Minute)
		h.expect(t, "after it", "w r new:missed", "w r over:missed")
	})
}

func TestAnotherCrashIsSent(t *testing.T) {
	withReceiver(t, asWebhook, func(t *testing.T, h *hall, _ func(string)) {
		h.failover(incident.Incident{ID: "i", Cause: incident.GuestCrash, Pending: []string{"ehr"}})
		time.Sleep(20 * time.Second)
		h.set(func() { h.incidents[0].Effects = slices.Repeat(h.incidents[0].Effects, 2) })
		time.Sleep(10 * time.Minute)
		h.expect(t, "a second guest", "w r new:i", "w r new:i")
	})
}
