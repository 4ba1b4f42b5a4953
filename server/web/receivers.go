package web

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// receiverKinds has the label and purpose of each kind of receiver.
var receiverKinds = []struct {
	Kind             alert.Kind
	Way, Explanation string
}{
	{alert.Email, "Mail", "people, with batched messages"},
	{alert.Webhook, "Chat or webhook", "a chat service or your own application"},
	{alert.Syslog, "Syslog", "a log server or SIEM"},
	{alert.SNMP, "SNMP", "a network management system"},
	{alert.Heartbeat, "Heartbeat", "a monitoring system that detects missing heartbeats"},
	{alert.Collector, "Event collector", "a SIEM or audit repository that receives all events, but no alarms"},
}

// receiverRow is a receiver prepared for display.
type receiverRow struct {
	console.Receiver
	Way, To, Subscription string
	Tone                  tone
	State                 string
}

func newReceiverRow(r console.Receiver) receiverRow {
	t := receiverRow{Receiver: r, To: strings.Join(r.To, ", "), Subscription: describeSubscription(&r.Settings), Tone: toneNeutral, State: "nothing sent yet"}
	t.To = cmp.Or(t.To, r.Server, r.Site)
	for _, k := range receiverKinds {
		if k.Kind == r.Kind {
			t.Way = k.Way
		}
	}
	switch {
	case !r.FailingSince.IsZero():
		t.Tone, t.State = toneWarning, "unreachable"
	case len(r.Failures) > 0:
		t.Tone, t.State = toneWarning, "reachable, with errors"
	case !r.Last.IsZero():
		t.Tone, t.State = toneOK, "reachable"
	}
	return t
}

// describeSubscription describes what a receiver is sent, and when.
func describeSubscription(r *alert.Settings) string {
	if r.Kind == alert.Heartbeat {
		return "every " + span(r.Every().Seconds())
	}
	if r.Kind == alert.Collector {
		return "all events, as " + strings.ToUpper(r.Format)
	}
	parts := []string{"all alarms"}
	if len(r.Severities) == 1 {
		parts[0] = map[alarms.Severity]string{alarms.Critical: "urgent alarms only", alarms.Warning: "non-urgent alarms only"}[r.Severities[0]]
	}
	if len(r.Guests) > 0 {
		parts = append(parts, "guest alarms only for "+joinNames(r.Guests, "and"))
	}
	if r.AfterSeconds > 0 {
		parts = append(parts, "if unacknowledged for "+span(float64(r.AfterSeconds)))
	}
	if len(r.Hours) > 0 {
		parts = append(parts, strings.Join(r.Hours, " and ")+" "+cmp.Or(r.Zone, "UTC"))
	}
	return strings.Join(parts, ", ")
}

func (v *pageRequest) receivers() ([]console.Receiver, error) {
	return cachedGet[[]console.Receiver](v, "/receivers")
}

// viewReceivers lists the receivers, and whether alerts reach them.
func viewReceivers(v *pageRequest) (*view, error) {
	all, err := v.receivers()
	if err != nil {
		return nil, err
	}
	b := struct {
		Receivers []receiverRow
		Kinds     any
	}{Kinds: receiverKinds}
	silent, people, collectors := 0, 0, 0
	for _, r := range all {
		t := newReceiverRow(r)
		silent += b2i(!r.FailingSince.IsZero())
		people += b2i(r.TakesAlarms())
		collectors += b2i(r.Kind == alert.Collector)
		b.Receivers = append(b.Receivers, t)
	}
	o := &view{Heading: count(len(all)-collectors, "receiver is notified of alarms", "receivers are notified of alarms"), Tone: toneOK, Body: b}
	switch {
	case people == 0:
		o.Heading, o.Lead, o.Tone = "No alert receiver is configured", "No notifications are sent, so alarms can go unnoticed.", toneWarning
	case silent > 0:
		o.Heading, o.Tone = fmt.Sprintf("%d of %s cannot be reached", silent, count(len(all), "receiver", "receivers")), toneWarning
	}
	return o, nil
}

// receiver returns the receiver named in the request's path.
func (v *pageRequest) receiver() (r console.Receiver, err error) {
	all, err := v.receivers()
	if err != nil {
		return r, err
	}
	i := slices.IndexFunc(all, func(r console.Receiver) bool { return r.Name == v.PathValue("name") })
	if i < 0 {
		return r, &console.Error{Code: codeNoPage}
	}
	return all[i], nil
}

// viewNewReceiver shows the form for a new receiver of a kind.
func viewNewReceiver(v *pageRequest) (*view, error) {
	if err := v.require(api.AddReceiver); err != nil {
		return nil, err
	}
	return receiverForm(alert.Kind(v.PathValue("kind")), "", url.Values{"zone": {alert.LocalZone()}}, nil)
}

// viewReceiver shows the form for editing a receiver, without its secrets.
func viewReceiver(v *pageRequest) (*view, error) {
	if err := v.require(api.AddReceiver); err != nil {
		return nil, err
	}
	r, err := v.receiver()
	if err != nil {
		return nil, err
	}
	return receiverForm(r.Kind, r.Name, opening(receiverFields(&r.Settings), r.Revision), nil)
}

// submitNewReceiver and submitReceiver add and change a receiver, or show the form again with the entered values,
// except secrets.
func submitNewReceiver(v *pageRequest, q url.Values) (string, *view, error) {
	return postReceiver(v, alert.Kind(v.PathValue("kind")), "", q)
}

func submitReceiver(v *pageRequest, q url.Values) (string, *view, error) {
	r, err := v.receiver()
	if err != nil {
		return "", nil, err
	}
	return postReceiver(v, r.Kind, r.Name, q)
}

func postReceiver(v *pageRequest, kind alert.Kind, name string, q url.Values) (string, *view, error) {
	r, wrong := readReceiver(kind, name, q)
	outdated := false
	if len(wrong) == 0 {
		err := v.run(api.AddReceiver.Request("", r).FromForm(q.Get(revisionField)), nil)
		if err == nil {
			return "/receivers", nil, nil
		}
		q, err = v.reopen(q, err, func() (url.Values, error) {
			now, err := v.receiver()
			return opening(receiverFields(&now.Settings), now.Revision), err
		})
		wrong.refused(err)
		outdated = isOutdated(err)
	}
	shown, err := receiverForm(kind, name, q, wrong)
	if err == nil && outdated {
		shown.status = http.StatusConflict
	}
	return "", shown, err
}

func removeReceiver(v *pageRequest, q url.Values) (string, *view, error) {
	name := v.PathValue("name")
	if q.Get("name") != name {
		return "", nil, wrongField("name", console.CodeNeedsConfirmation, "The name you typed does not match %s. Nothing was changed.", name)
	}
	return "/receivers", nil, v.run(api.RemoveReceiver.Request(name, console.RemoveReceiverRequest{}), nil)
}

// testReceiver sends a test message and shows the result.
func testReceiver(v *pageRequest, _ url.Values) (string, *view, error) {
	name := v.PathValue("name")
	var t console.ReceiverTest
	if err := v.run(api.TestReceiver.Request(name, console.TestReceiverRequest{}), &t); err != nil {
		return "", nil, err
	}
	o := &view{Heading: fmt.Sprintf("%s delivered the test to %s", t.Member, t.Name), Lead: "Check that the test message arrived. Any member may have to send alerts, so repeat the test in each member's web console.", Tone: toneOK, Body: t}
	switch {
	case !t.Arrived:
		o.Heading, o.Tone = fmt.Sprintf("%s cannot reach %s", t.Member, t.Name), toneCritical
		o.Lead = "This member cannot deliver alerts to the receiver."
	case t.Error != "":
		o.Heading, o.Tone = fmt.Sprintf("%s reached only some recipients of %s", t.Member, t.Name), toneWarning
	}
	return "", o, nil
}

// minutes reads a field in minutes and returns seconds, or 0 if it is empty.
func minutes(q url.Values, name string, wrong fieldErrors) int {
	if strings.TrimSpace(q.Get(name)) == "" {
		return 0
	}
	n, err := parseNumber(q, name, 60)
	wrong.add(name, err)
	return int(min(n, float64(31*24*time.Hour/time.Second)))
}
