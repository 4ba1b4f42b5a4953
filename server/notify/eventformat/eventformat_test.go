package eventformat

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
)

func event(kind audit.Kind, actor, detail string) Event {
	e := Event{Event: audit.Event{Seq: 7, Time: time.Date(2026, 3, 1, 12, 0, 0, 123456789, time.UTC), Host: "a", Kind: kind, Guest: "ehr", Actor: actor, Hash: "f00d"}, Cluster: "c1"}
	_ = json.Unmarshal([]byte("{"+detail+"}"), &e.Detail)
	e.Line, _ = json.Marshal(e.Event)
	return e
}

func TestWhatAnEventMeans(t *testing.T) {
	const from = `"address":"10.0.0.7",`
	for _, c := range []struct {
		e       Event
		dicom   string // action, outcome, event and its first type
		profile string
	}{
		{event(audit.DaemonStart, "daemon", ""), "E 0 110100 110120", ""},
		{event(audit.Takeover, "dataplane", ""), "E 0 takeover takeover", ""},
		{event(audit.Fault, "daemon", ""), "E 4 fault fault", ""},
		{event(audit.LogBreak, "daemon", ""), "E 8 110113 110133", ""},
		{event(audit.LogSeal, "daemon", `"what":"rewritten"`), "E 8 110113 110133", ""},
		{event(audit.LogSeal, "daemon", `"what":"begun-anew"`), "E 8 110113 110133", ""},
		{event(audit.LogSeal, "daemon", `"what":"withheld"`), "E 4 110113 110133", ""},
		{event(audit.LogSeal, "daemon", `"what":"key"`), "E 0 log-seal log-seal", ""},
		{event(audit.LogUsed, "user:ada", from+`"what":"read"`), "R 0 110101 log-used", "Read"},
		{event(audit.LogUsed, "user:ada", `"what":"read"`), "R 0 110101 log-used", ""},
		{event(audit.Operator, "user:ada", from+`"what":"log in"`), "E 0 110114 110122", ""},
		{event(audit.Access, "stranger", `"from":"10.0.0.7:4711","what":"POST /login"`), "E 4 110114 110122", ""},
		{event(audit.Access, "stranger", `"from":"10.0.0.7","what":"join"`), "E 4 110113 110126", ""},
		{event(audit.Operator, "user:ada", from+`"what":"create"`), "E 0 110113 110132", ""},
		{event(audit.OrderOutcome, "user:ada", from+`"what":"create","outcome":"done"`), "E 0 110113 110132", "Create"},
		{event(audit.OrderOutcome, "user:ada", from+`"what":"create","outcome":"done","dry_run":true`), "E 0 110113 110132", ""},
		{event(audit.OrderOutcome, "user:ada", from+`"what":"create","outcome":"refused"`), "E 4 110113 110132", ""},
		{event(audit.OrderOutcome, "user:ada", from+`"what":"create","outcome":"unknown"`), "E 0 110113 110132", ""},
		{event(audit.OrderOutcome, "root", `"address":"socket","what":"switchover","outcome":"done"`), "E 0 110113 110132", "Update"},
		{event(audit.OrderOutcome, "user:ada", from+`"what":"remove a user","outcome":"done"`), "E 0 110113 110137", "Delete"},
	} {
		var m auditMessage
		var r auditEvent
		if xml.Unmarshal(DICOM(c.e), &m) != nil || json.Unmarshal(FHIR(c.e), &r) != nil {
			t.Fatalf("%s can't be read", c.e.Line)
		}
		_, profile, _ := strings.Cut(strings.Join(r.Meta.Profile, ""), "IHE.BasicAudit.")
		if got := strings.Join([]string{m.Event.Action, m.Event.Outcome, m.Event.ID.Code, m.Event.Types[0].Code}, " "); got != c.dicom || profile != c.profile || r.Outcome != m.Event.Outcome {
			t.Errorf("%s: %q and the profile %q, want %q and %q", c.e.Line, got, profile, c.dicom, c.profile)
		}
		if asker := m.Participants[0]; bytes.Contains(c.e.Line, []byte("10.0.0.7")) && (asker.Address != "10.0.0.7" || asker.AddressKind != ipAddress || !asker.Requestor) {
			t.Errorf("%s: %+v has asked", c.e.Line, asker)
		}
	}
}

func TestMessagesForSyslog(t *testing.T) {
	e := event(audit.Takeover, "dataplane", `"epoch":9`)
	want := `<109>1 2026-03-01T12:00:00.123456Z a pollux - takeover [event@32473 cluster="c1" seq="7" guest="ehr" actor="dataplane" text="ehr failed over to a, as of epoch 9"] ` + string(e.Line)
	if got := string(Syslog(e)); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if got := string(ATNA(e)); !strings.HasPrefix(got, "<85>1 2026-03-01T12:00:00.123456Z a pollux - IHE+RFC-3881 - \ufeff<?xml") {
		t.Error(got)
	}
	if large := ATNA(event(audit.Fault, "daemon", `"reason":"`+strings.Repeat("x", 50_000)+`"`)); len(large) > 8000 {
		t.Errorf("a message has %d bytes", len(large))
	}
}

// rfc5424 is the grammar of a message up to its text, with one element of structured data.
var rfc5424 = regexp.MustCompile(`^<\d{1,3}>1 [-0-9T:.]+Z [!-~]{1,255} pollux - [!-~]{1,32} \[event@32473( [a-z]+="([^"\\\]\n]|\\["\\\]])*")+\] `)

// Whatever an event holds stays a value in each form.
func FuzzForms(f *testing.F) {
	for _, text := range []string{"", " ", "\"] <13>1 forged\n", "</AuditMessage>\x00\xff\u202e", `\`, strings.Repeat("é&", 500)} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, kind := range []audit.Kind{audit.OrderOutcome, audit.LogUsed, audit.Access, audit.Kind(text)} {
			e := Event{Cluster: text, Line: []byte("{}"), Event: audit.Event{Host: text, Kind: kind, Guest: text, Actor: text, Detail: map[string]any{
				"what": text, "address": text, "from": text, "name": text, "reason": text, "order_id": text, "outcome": "done",
			}}}
			if m := Syslog(e); string(rfc5424.ReplaceAll(m, nil)) != "{}" {
				t.Errorf("%q", m)
			}
			var m auditMessage
			if err := xml.Unmarshal(DICOM(e), &m); err != nil || m.Event.Description != e.sentence() {
				t.Errorf("%v: %q", err, DICOM(e))
			}
			if r := FHIR(e); !json.Valid(r) || bytes.Contains(r, []byte(`":""`)) {
				t.Errorf("%s", r)
			}
		}
	})
}

func TestTheIdentifierHasTheHash(t *testing.T) {
	e := event(audit.Takeover, "dataplane", "")
	for _, message := range [][]byte{DICOM(e), FHIR(e)} {
		if !bytes.Contains(message, []byte(`"urn:pollux:c1:f00d:a:7"`)) {
			t.Errorf("%s", message)
		}
	}
}
