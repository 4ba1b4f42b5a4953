package web

import (
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestReceiversShowWhetherTheyAreReached(t *testing.T) {
	site := invented.Night().WithPast(time.Now())
	for role, want := range map[string][]string{
		"administrator": {"1 of 3 receivers cannot be reached", "403 Forbidden", "urgent alarms only, daily 19:00-07:00 and sat,sun 07:00-19:00 Europe/Berlin", `action="/receivers/night/test"`, `href="/receivers/night"`, `href="/new-receiver/email"`},
		"operator":      {`action="/receivers/night/test"`, "!" + `href="/receivers/night"`, "!/new-receiver/"},
		"auditor":       {"night@hospital.example", "!" + `action="/receivers/night/test"`, "!/new-receiver/"},
	} {
		site.Set("/session", invented.M{"name": "x", "role": role})
		status, page := get(t, New(site, nil), "/receivers")
		for _, text := range want {
			if text, no := strings.CutPrefix(text, "!"); status != http.StatusOK || strings.Contains(page, text) == no {
				t.Errorf("%s, %d: %q is there: %v\n%s", role, status, text, !strings.Contains(page, text), page)
			}
		}
	}
	if _, page := get(t, New(invented.Calm().Set("/receivers", []invented.M{}), nil), "/receivers"); !strings.Contains(page, "No alert receiver is configured</h1>") {
		t.Error(page)
	}
}

// What the form of a receiver shows is what it sends, so that nothing is changed by looking. Secrets are not in it, and are kept.
func TestAReceiverIsChanged(t *testing.T) {
	site := invented.Night().WithPast(time.Now())
	w := New(site, nil)
	type m = invented.M
	for name, c := range map[string]struct {
		shown []string
		typed url.Values
		want  m
	}{
		"night": {[]string{`value="night@hospital.example"`, `value="pollux"`, "sat,sun 07:00-19:00"},
			url.Values{"to": {"night@hospital.example"}, "server": {"mail.hospital.example:587"}, "user": {"pollux"}, "severity": {"act"}, "hours": {"daily 19:00-07:00\r\nsat,sun 07:00-19:00"}, "zone": {"Europe/Berlin"}, "remind": {"0"}},
			m{"name": "night", "kind": "email", "to": []any{"night@hospital.example"}, "server": "mail.hospital.example:587", "user": "pollux", "severities": []any{"act"},
				"hours": []any{"daily 19:00-07:00", "sat,sun 07:00-19:00"}, "zone": "Europe/Berlin", "remind_seconds": -1.0, "replace": true, "keep_secrets": true}},
		"watchdog": {[]string{`name="every" value="5"`}, url.Values{"every": {"2,5"}, "url": {"https://monitor.example/x"}},
			m{"name": "watchdog", "kind": "heartbeat", "every_seconds": 150.0, "url": "https://monitor.example/x", "replace": true, "keep_secrets": true}},
	} {
		_, page := get(t, w, "/receivers/"+name)
		for _, text := range c.shown {
			if !strings.Contains(page, text) {
				t.Errorf("%s: no %s in\n%s", name, text, page)
			}
		}
		before := len(site.Operations())
		a := post(w, "/receivers/"+name, c.typed)
		all := site.Operations()[before:]
		if a.Code != http.StatusSeeOther || len(all) != 1 || all[0].Path != "/receivers" {
			t.Fatalf("%s: %d %v", name, a.Code, all)
		}
		for k, v := range all[0].Body {
			if list, is := v.([]any); v == nil || is && len(list) == 0 {
				delete(all[0].Body, k)
			}
		}
		if !reflect.DeepEqual(all[0].Body, c.want) {
			t.Errorf("%s: %v\nwanted %v", name, all[0].Body, c.want)
		}
	}
}

// A new receiver has the hours of this site unless the user sets others, and no page contains a secret.
func TestANewReceiver(t *testing.T) {
	t.Setenv("TZ", "Europe/Berlin")
	site := invented.Night().WithPast(time.Now())
	w := New(site, nil)
	if _, page := get(t, w, "/new-receiver/email"); !strings.Contains(page, `name="zone" value="Europe/Berlin"`) {
		t.Error(page)
	}
	typed := url.Values{"name": {"cloud"}, "to": {"ann@hospital.example"}, "server": {"smtp"}, "user": {"u@hospital.example"}, "token_url": {"https://login.example/token"}, "client_id": {"app"}, "client_secret": {"hunter2"}, "certificate": {"PEM"}, "key": {"hunter3"}}
	before := len(site.Operations())
	if a := post(w, "/new-receiver/email", typed); a.Code != http.StatusSeeOther {
		t.Fatal(a.Code, a.Body)
	}
	sent := site.Operations()[before].Body
	for name, want := range map[string]any{"token_url": "https://login.example/token", "client_id": "app", "client_secret": "hunter2", "certificate": "PEM", "key": "hunter3"} {
		if sent[name] != want {
			t.Errorf("%s is %v", name, sent[name])
		}
	}
	site.Refuse = refusedAt("token_url", "the token's URL must begin with https:// and a host")
	if page := post(w, "/new-receiver/email", typed).Body.String(); strings.Contains(page, "hunter") || !strings.Contains(page, `id="token_url-wrong"`) || !strings.Contains(page, `value="app"`) {
		t.Error(page)
	}
}

// A refusal stands beside its field. What was typed is kept, except for secrets.
func TestAReceiverIsRefused(t *testing.T) {
	for wantText, id := range map[string]string{
		`"x" is not a valid mail address; specify one like ann@hospital.example`: "to", `"x" is not a server address; specify HOST:PORT`: "server", `unknown time zone "x"`: "zone",
		"the mail server's user and password must be set together": "password", "no quorum": "",
	} {
		site := invented.Night().WithPast(time.Now())
		site.Refuse = refusedAt(strings.Replace(id, "password", "secret", 1), wantText)
		a := post(New(site, nil), "/new-receiver/email", url.Values{"name": {"day"}, "to": {"x"}, "password": {"hunter2"}, "zone": {"x"}})
		page := a.Body.String()
		if a.Code != http.StatusBadRequest || strings.Contains(page, "hunter2") || !strings.Contains(page, `value="day"`) || id != "" && !strings.Contains(page, `id="`+id+`-wrong"`) || id == "" && !strings.Contains(page, wantText) {
			t.Errorf("%s: %d\n%s", wantText, a.Code, page)
		}
	}
}

func TestAReceiverIsTestedAndRemoved(t *testing.T) {
	site := invented.Night().WithPast(time.Now())
	w := New(site, nil)
	if a := post(w, "/receivers/night/test", nil); a.Code != http.StatusOK || !strings.Contains(a.Body.String(), "b delivered the test to night</h1>") {
		t.Error(a.Code, a.Body)
	}
	site.Set("/receivers/night/test", invented.M{"name": "night", "member": "b", "error": "connection refused"})
	if a := post(w, "/receivers/night/test", nil); !strings.Contains(a.Body.String(), "b cannot reach night</h1>") || !strings.Contains(a.Body.String(), "connection refused") {
		t.Error(a.Body)
	}
	before := len(site.Operations())
	if a := post(w, "/receivers/night/remove", url.Values{"name": {"nigh"}}); a.Code == http.StatusSeeOther || len(site.Operations()) != before {
		t.Error("a receiver is removed whose name was not typed")
	}
	if a := post(w, "/receivers/night/remove", url.Values{"name": {"night"}}); a.Code != http.StatusSeeOther || site.Operations()[before].Method != http.MethodDelete {
		t.Error(a.Code, site.Operations())
	}
}

func TestACollectorIsAddedAndShown(t *testing.T) {
	siem := invented.M{"name": "siem", "kind": "collector", "format": "atna", "server": "log.example:6514", "security": "tls", "since": "2026-01-31T00:00:00Z", "waiting": 12}
	site := invented.Calm().Set("/receivers", []invented.M{siem})
	w := New(site, nil)
	for page, has := range map[string][]string{
		"/receivers":      {"No alert receiver is configured</h1>", "all events, as ATNA", "queued events: 12", `href="/new-receiver/collector"`},
		"/receivers/siem": {`value="atna" selected`, `value="2026-01-31T00:00:00Z"`},
	} {
		_, text := get(t, w, page)
		for _, want := range has {
			if !strings.Contains(text, want) {
				t.Errorf("%s lacks %s", page, want)
			}
		}
	}
	post(w, "/new-receiver/collector", url.Values{"name": {"x"}, "server": {"log.example"}, "since": {"yesterday"}})
	post(w, "/new-receiver/collector", url.Values{"name": {"x"}, "server": {"log.example"}, "since": {"2026-01-31"}})
	want := invented.M{"name": "x", "kind": "collector", "server": "log.example", "since": "2026-01-31T00:00:00Z"}
	if all := site.Operations(); len(all) != 1 || !reflect.DeepEqual(all[0].Body, want) {
		t.Errorf("%+v", all)
	}
}
