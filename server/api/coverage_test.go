package api

import (
	"net/url"
	"strings"
	"testing"
	"time"
)

// A reader in another time zone specifies when the month begins and ends there. It stays that month.
func TestTheReadersMonth(t *testing.T) {
	now := time.Date(2026, 12, 22, 3, 0, 0, 0, time.UTC)
	for question, want := range map[string]string{
		"":              "2026-12 2026-12-01T00:00:00Z 2027-01-01T00:00:00Z",
		"month=2026-02": "2026-02 2026-02-01T00:00:00Z 2026-03-01T00:00:00Z",
		"month=2026-12&from=2026-12-01T00:00:00%2B01:00&to=2027-01-01T00:00:00%2B01:00": "2026-12 2026-11-30T23:00:00Z 2026-12-31T23:00:00Z",
		"month=2026-13":                            "",
		"month=%27%3B--":                           "",
		"month=2026-12&from=yesterday":             "",
		"month=2026-12&from=1970-01-01T00:00:00Z":  "", // else a question could be for all that there is
		"month=2026-12&to=9999-01-01T00:00:00Z":    "",
		"month=2026-12&from=2026-12-03T00:00:00Z":  "",
		"month=99999999999999999999-01&from=&to=x": "",
	} {
		v, err := url.ParseQuery(question)
		if err != nil {
			t.Fatal(err)
		}
		month, from, to, err := parseMonth(v, now)
		got := ""
		if err == nil {
			got = strings.Join([]string{month, from.UTC().Format(time.RFC3339), to.UTC().Format(time.RFC3339)}, " ")
		}
		if got != want {
			t.Errorf("%s: %s (%v), want %s", question, got, err, want)
		}
	}
}
