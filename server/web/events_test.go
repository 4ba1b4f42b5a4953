package web

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

// An event is shown as a sentence, with its details behind a click. Aggregated events show when they happened, which is
// not when they were recorded.
func TestEventsAreRead(t *testing.T) {
	for _, c := range []struct {
		kind   string
		detail invented.M
		want   string
	}{
		{"fault", invented.M{"reason": `this host has no bridge "vmbr0"`, "what": "a process could not be started"},
			`<summary>ehr on a: a process could not be started: this host has no bridge &#34;vmbr0&#34;</summary>`},
		{"order-outcome", invented.M{"what": "switchover", "from": "a", "to": "b", "address": "10.0.0.7", "outcome": "done"}, "<summary>ada switched over ehr from a to b, from 10.0.0.7</summary>"},
		{"operator-order", invented.M{"what": "stop", "order_id": "5f1c"}, `<dt>order_id</dt> <dd>5f1c</dd><dt>what</dt> <dd>stop</dd></dl><a href="/events?order=5f1c">`},
		{"operator-order", invented.M{"what": "create", "cpu_model": strings.Repeat("x", 9000), "cpus": 2}, "xx…</dd><dt>cpus</dt> <dd>2</dd>"},
		{"daemon-start", invented.M{"count": 3, "first": "2026-12-22T22:04:45Z", "last": "2026-12-22T22:06:00Z"}, `2026-12-22 22:04:45 UTC</time> to <time datetime="2026-12-22T22:06:00Z" data-dated="seconds">2026-12-22 22:06:00 UTC</time>)</summary>`},
	} {
		e := invented.M{"seq": 1, "time": "2026-12-22T22:07:00Z", "host": "a", "kind": c.kind, "guest": "ehr", "actor": "user:ada", "detail": c.detail}
		if _, page := get(t, New(invented.Calm().Set("/history", invented.History(nil, e)), nil), "/events"); !strings.Contains(page, c.want) {
			t.Errorf("%v: no %q in\n%s", c.detail, c.want, page)
		}
	}
}

// A filter that names no guest is distinguished from a guest without events, and both from a machine that does not
// answer.
func TestEventsThatAreNotThere(t *testing.T) {
	const nothing = "No matching events on any member"
	for _, c := range []struct {
		end               invented.M
		heading, wantText string
	}{
		{invented.M{"warnings": []string{`there is no guest "her"`}}, nothing, "There is no guest &#34;her&#34;."},
		{nil, nothing, "Events from all members,"},
		{invented.M{"logs": []invented.M{{"name": "a", "missing": "it is not responding"}}}, "Event log (incomplete)", "The events of a are missing: it is not responding"},
		{invented.M{"older": true}, nothing, `href="/events?before=b%3A4101&amp;guest=her"`},
	} {
		site := invented.Calm().Set("/history", invented.History(c.end))
		if status, page := get(t, New(site, nil), "/events?guest=her"); status != http.StatusOK || !strings.Contains(page, c.wantText) || !strings.Contains(page, c.heading) {
			t.Errorf("%d, not %q:\n%s", status, c.wantText, page)
		}
	}
}

// A review covers what its page has shown, and a page that leaves events out offers none.
func TestAReviewOnThePage(t *testing.T) {
	site := invented.Calm().Set("/history", invented.History(nil))
	w := New(site, nil)
	if _, page := get(t, w, "/events?since_review=1"); !strings.Contains(page, `name="through" value="b:4108"`) || strings.Index(page, "<h2>Exceptions") > strings.Index(page, "<h2>Other events") {
		t.Errorf("the page of a review:\n%s", page)
	}
	if _, page := get(t, w, "/events?since_review=1&guest=ehr"); strings.Contains(page, "/events/reviewed") {
		t.Errorf("the page of one guest:\n%s", page)
	}
	post(w, "/events/reviewed", url.Values{"through": {"b:4108"}, "days": {"soon"}})
	post(w, "/events/reviewed", url.Values{"through": {"b:4108"}, "days": {"7"}})
	if operations := site.Operations(); len(operations) != 1 || operations[0].Body["next_seconds"] != 7*86400.0 {
		t.Errorf("%+v", operations)
	}
}
