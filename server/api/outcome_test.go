package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/eventtext"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/console"
)

// written returns the events since the last call.
func (b *booth) written() []audit.Event {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.events
	b.events = nil
	return all
}

// Every route that may change something is audited: whether it succeeds, is refused by its handler or is not for the
// caller's role, the event log records who requested what, from where, and the outcome.
func TestEveryOperationHasAnOutcome(t *testing.T) {
	b := openBooth(t)
	tokens := map[string]string{"ada": b.user("ada", auth.Administrator), "vic": b.user("vic", auth.Viewer)}
	clients := map[string]*http.Client{"ada": b.client(), "vic": b.client()}
	for _, e := range b.server.endpoints() {
		method, path, has := strings.Cut(strings.ReplaceAll(e.pattern, "{name}", "x"), " ")
		if !has || method == http.MethodGet || e.open {
			continue
		}
		route := e.operation
		if route == nil || !eventtext.Knows(route.Name) {
			t.Fatalf("%s can change something, so it needs a declaration with an audit text", e.pattern)
		}
		cases := []struct{ user, body, outcome string }{{"ada", `{}`, "done"}, {"ada", `{"nonsense":1}`, "refused"}, {"vic", `{}`, "refused"}}
		if ownSession[e.pattern] {
			cases = cases[:2]
		}
		for _, c := range cases {
			b.later(time.Minute)
			b.ask(clients[c.user], tokens[c.user], method, path, c.body)
			got := b.written()
			if route.Quiet && c.outcome == "done" && len(got) == 0 {
				continue
			}
			if len(got) != 1 {
				t.Errorf("%s, %+v: %+v", e.pattern, c, got)
				continue
			}
			o, d := got[0], got[0].Detail
			if o.Kind != audit.OrderOutcome || o.Actor != "user:"+c.user || d["outcome"] != c.outcome || d["what"] != route.Name || d["address"] != "127.0.0.1" ||
				(d["reason"] != nil) != (c.outcome == "refused") || (d["order_id"] != nil) != (c.outcome == "done") || (o.Guest == "x") != strings.Contains(path, "/guests/x") {
				t.Errorf("%s, %+v: %+v", e.pattern, c, o)
			}
		}
	}

}

func TestOutcomes(t *testing.T) {
	failure := func(c console.Code) error { return console.Errorf(c, "https://u:secret@x") }
	for _, c := range []struct {
		name     string
		attempt  *attempt
		pageView bool
		err      error
		want     string // "": no event
	}{
		{"not waited for", &attempt{noWait: true}, false, nil, "begun <nil>"},
		{"a dry run", &attempt{dryRun: true}, false, nil, ""},
		{"a dry run that is refused, as before a confirmation", &attempt{dryRun: true}, false, failure(console.CodeRefused), "refused https://u:secret@x"},
		{"the same by a page view", &attempt{dryRun: true}, true, failure(console.CodeRefused), ""},
		{"no answer of the cluster", &attempt{}, false, failure(console.CodeUnknown), "unknown https://u:secret@x"},
		{"an error that may hold a password", &attempt{op: &Declaration{Secret: true}}, false, failure(console.CodeFailed), "failed failed"},
	} {
		got := ""
		requestAuditor := newAuditor(func(e audit.Event) { got = fmt.Sprint(e.Detail["outcome"], " ", e.Detail["reason"]) }, time.Now)
		c.attempt.actor, c.attempt.op = "root", cmp.Or(c.attempt.op, &Declaration{})
		c.attempt.end(httptest.NewRequestWithContext(context.WithValue(t.Context(), pageViewKey{}, c.pageView), http.MethodPost, "/api/v1/x", nil), c.err, requestAuditor)
		if got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

// A day of a page that refreshes each second, and a script that is refused without end.
func TestRequestsCannotFillTheEventLog(t *testing.T) {
	now, lines, refusals := time.Unix(1e9, 0), 0, 0
	requestAuditor := newAuditor(func(e audit.Event) {
		lines++
		others, _ := e.Detail["not_mentioned_before"].(int)
		refusals += 1 + others
	}, func() time.Time { return now })
	r := httptest.NewRequest(http.MethodGet, "/api/v1/events", nil)
	for i := range 24 * 3600 {
		requestAuditor.recordRead(r, audit.LogUsed, "", map[string]any{"what": "read", "since": i})
		now = now.Add(time.Second)
	}
	if lines != 24 {
		t.Errorf("%d lines for a day of reading", lines)
	}
	lines, refusals = 0, 0
	for i := range 5000 {
		requestAuditor.outcome(audit.Event{Actor: "user:x", Guest: fmt.Sprint("g", i), Detail: map[string]any{}}, false)
	}
	if requestAuditor.flush(true); lines != failedBurst+1 || refusals != 5000 {
		t.Errorf("%d lines record %d of 5000 rejections", lines, refusals)
	}
}

// Only the address that the last proxy has added counts, and only if it is one.
func TestForwardedFor(t *testing.T) {
	for header, want := range map[string]string{
		"": "", "10.0.0.7": "10.0.0.7", "1.2.3.4, 10.0.0.7": "10.0.0.7", "10.0.0.7:49297": "10.0.0.7", "[fd00::7]:80": "fd00::7", "ada, from 10.0.0.1": "", "fe80::1%x y": "fe80::1",
	} {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.Header.Set(forwardedFor, header)
		if got := forwarded(r); got != want {
			t.Errorf("%q: %q, want %q", header, got, want)
		}
	}
}
