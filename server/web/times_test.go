package web

import (
	"net/url"
	"strings"
	"testing"
	"time"
)

func TestTimesInSentences(t *testing.T) {
	for _, c := range []struct{ zone, text, want string }{
		{"Europe/Berlin", "of 2026-12-03 02:14 UTC.", `of <time datetime="2026-12-03T02:14:00Z" data-dated="minutes">2026-12-03 02:14 UTC</time>.`},
		{"Europe/Berlin", "2026-12-03 00:14:07 CET", `"2026-12-02T23:14:07Z" data-dated="seconds"`},
		{"Europe/Berlin", "2026-10-25 02:30:00 CEST", "2026-10-25T00:30:00Z"},
		{"Europe/Berlin", "2026-10-25 02:30:00 CET", "2026-10-25T01:30:00Z"},
		{"Asia/Kathmandu", "2026-12-03 06:00 +0545", "2026-12-03T00:15:00Z"},
		{"Europe/Berlin", "<b> 2026-12-03 02:14 EST, 2026-13-03 02:14 UTC.", "&lt;b&gt; 2026-12-03 02:14 EST, 2026-13-03 02:14 UTC."},
	} {
		here, err := time.LoadLocation(c.zone)
		if err != nil {
			t.Fatal(err)
		}
		if got := string(markUpTimes(c.text, here)); !strings.Contains(got, c.want) {
			t.Errorf("%q in %s: %s", c.text, c.zone, got)
		}
	}
	if got := formatMessage("run `x --since '2026-12-03 02:14 UTC'`, or ` not"); strings.Contains(string(got), "<time") || !strings.HasSuffix(string(got), "or ` not") {
		t.Errorf("a command is changed: %s", got)
	}
}

// A user who searches in winter for a summer event means the time that their clock showed then.
func TestEventsAreSelectedByTheReadersClock(t *testing.T) {
	for tz, want := range map[string]string{"Europe/Berlin": "2026-07-01T10:00:00Z", "": "2026-07-01T11:00:00Z", "../Nowhere": "2026-07-01T11:00:00Z"} {
		if ask, err := historyParams(url.Values{"since": {"2026-07-01T12:00"}, "zone": {"-60"}, "tz": {tz}}); err != nil || ask.Get("since") != want {
			t.Errorf("%q: %v, %v", tz, ask, err)
		}
	}
}
