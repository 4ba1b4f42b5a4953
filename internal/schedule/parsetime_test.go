package schedule

import (
	"strings"
	"testing"
	"time"
)

func TestParseTime(t *testing.T) {
	saturday := time.Date(2027, 3, 27, 20, 0, 30, 0, time.UTC) // 21:00 in Berlin, before the night in which summer time begins
	for _, c := range []struct{ text, zone, want string }{
		{"22:00", "Europe/Berlin", "2027-03-27 21:00:00"},
		{"21:00", "Europe/Berlin", "2027-03-28 19:00:00"},
		{"24:00", "Europe/Berlin", "2027-03-27 23:00:00"},
		{"04:00", "Europe/Berlin", "2027-03-28 02:00:00"},
		{"02:30", "Europe/Berlin", "2027-03-28 02:30 is skipped"},
		{"09:30", "Pacific/Auckland", "2027-03-27 20:30:00"},
		{"2027-07-01T22:00", "Europe/Berlin", "2027-07-01 20:00:00"}, // by the offset of that day, not today's
		{" 2027-07-01 22:00:05 ", "", "2027-07-01 22:00:05"},
		{"2027-10-31 02:30", "Europe/Berlin", `"2027-10-31 02:30+02:00" for the first or "2027-10-31 02:30+01:00"`},
		{"2027-10-31 02:30+01:00", "Europe/Berlin", "2027-10-31 01:30:00"},
		{"2027-10-31T02:30:00Z", "Europe/Berlin", "2027-10-31 02:30:00"},
		{"2027-11-07 01:30", "America/New_York", "twice"},
		{"2027-04-04 01:45", "Australia/Lord_Howe", "twice"}, // by half an hour
		{"2027-02-30 10:00", "", "is not a time"},
		{"tomorrow", "", "is not a time"},
	} {
		zone, err := Zone(c.zone)
		if err != nil {
			t.Fatal(err)
		}
		at, err := ParseTime(c.text, zone, saturday)
		got := at.UTC().Format(time.DateTime)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%q in %s: %s, want %s", c.text, c.zone, got, c.want)
		}
	}
}
