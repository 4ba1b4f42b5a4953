package alert

import (
	"strings"
	"testing"
)

func TestWhichCollectorsThereMayBe(t *testing.T) {
	for _, c := range []struct {
		s             Settings
		url, wantText string
	}{
		{Settings{Server: "log.example"}, "", ""},
		{Settings{Server: "log.example", Format: ATNA}, "", ""},
		{Settings{Server: "127.0.0.1", Security: TCP}, "", ""},
		{Settings{}, "https://audit.example/fhir", ""},
		{Settings{Server: "log.example", Security: TCP}, "", "events are sent over tls"},
		{Settings{Server: "127.0.0.1", Security: UDP}, "", "events are sent over tls"},
		{Settings{}, "http://audit.example/fhir", "requires TLS"},
		{Settings{Server: "log.example", Format: FHIR}, "", "events are sent to a server"},
		{Settings{Format: ATNA}, "https://audit.example", "events are sent to a server"},
		{Settings{Format: FHIR}, "", "a URL must begin"},
		{Settings{}, "", "is not a server"},
		{Settings{Server: "log.example", Format: Slack}, "", "unknown collector format"},
		{Settings{Server: "log.example", Guests: []string{"ehr"}}, "", "gets all events"},
	} {
		r := Receiver{c.s, Secrets{URL: c.url}}
		r.Name, r.Kind = "siem", Collector
		r.SetDefaults()
		if err := r.CheckNew(); (err == nil) != (c.wantText == "") || err != nil && !strings.Contains(err.Error(), c.wantText) {
			t.Errorf("%+v %s: %v, want %q", c.s, c.url, err, c.wantText)
		}
	}
}
