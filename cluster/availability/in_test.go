package availability

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// Checks the values that a monthly report gives for a guest.
func TestAMonthAsItWas(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Skip("this machine knows no time zones")
	}
	const all = 31 * 24 * 60
	three := func(until int, lines ...string) []Record { // which all agree
		return []Record{record(t, "a", until, lines...), record(t, "b", until, lines...), record(t, "w", until, lines...)}
	}
	for _, c := range []struct {
		name    string
		records []Record
		month   string // "": December 2026
		zone    *time.Location
		want    string // in minutes
	}{
		{"a whole month", three(all, "-1d protected 2 a>b"), "", nil, "01 00:00 to 01 00:00: 44640 protected"},
		{"a cluster that is 15 minutes old", three(22*1440+15, "22d unprotected 2 a", "22d+1 protected 2 a>b"), "", nil, "23 00:00 to 23 00:15: 14 protected, 1 unprotected"},
		{"a new guest in mid-month", three(all, "9d stopped 2", "9d+60 protected 2 a>b"), "", nil, "10 01:00 to 01 00:00: 31620 protected"},
		{"a guest that was stopped and deleted in mid-month", three(all, "-1d protected 2 a>b", "9d stopped 2"), "", nil, "01 00:00 to 10 00:00: 12960 protected"},
		{"a guest that was never started", three(all, "3d stopped 2"), "", nil, "never: "},
		{"a guest of another month", three(all, "-9d protected 2 a>b", "-1d stopped 2"), "2026-10", nil, "unheard of"},
		{"a guest that failed to start for an hour", three(all, "3d stopped 2", "4d starts 2", "4d+60 protected 2 a>b"), "", nil, "05 00:00 to 01 00:00: 38820 protected, 60 down"},
		{"a guest that no host could start", three(5*1440, "3d stopped 2", "4d starts 2"), "", nil, "05 00:00 to 06 00:00: 1440 down"},
		{"a member that was away for a week", []Record{
			record(t, "a", all, "-1d protected 3 a>b", "7d+5 unprotected 3 a>b", "7d+15 protected 3 a>b"), record(t, "w", all, "-1d protected 2 a>b", "7d away 14d", "14d protected 2 a>b"),
		}, "", nil, "01 00:00 to 01 00:00: 44630 protected, 10 unprotected"},
		{"all members were away for a week", three(all, "-1d protected 3 a>b", "7d away 14d", "14d protected 3 a>b"), "", nil, "01 00:00 to 01 00:00: 34560 protected, 10080 unknown"},
		{"all members were away when the month began", three(all, "-2d protected 3 a>b", "-1d away 2d", "2d protected 3 a>b"), "", nil, "03 00:00 to 01 00:00: 41760 protected, 2880 unknown"},
		{"a clock that was set an hour ahead", []Record{record(t, "a", all, "-1d protected 3 a>b", "9d away 9d+60", "9d+60 protected 3 a>b")}, "", nil, "01 00:00 to 01 00:00: 44580 protected, 60 unknown"},
		{"the same on one of three members", []Record{
			record(t, "a", all, "-1d protected 3 a>b", "9d away 9d+60", "9d+60 protected 3 a>b"), record(t, "b", all, "-1d protected 2 a>b"), record(t, "w", all, "-1d protected 2 a>b"),
		}, "", nil, "01 00:00 to 01 00:00: 44640 protected"},
		{"a clock that was set an hour back", []Record{record(t, "a", all, "-1d protected 3 a>b", "9d+60 away 9d", "9d protected 3 a>b")}, "", nil, "01 00:00 to 01 00:00: 44640 protected"},
		{"the last hour of November is one of December in Berlin", three(all, "-2d protected 2 a>b", "-60 unprotected 2 a", "10 protected 2 a>b"), "", berlin, "01 00:00 to 01 00:00: 44570 protected, 70 unprotected"},
		{"and of November by UTC", three(all, "-2d protected 2 a>b", "-60 unprotected 2 a", "10 protected 2 a>b"), "", time.UTC, "01 00:00 to 01 00:00: 44630 protected, 10 unprotected"},
		{"a month in which clocks are put back", three(all, "-99d protected 2 a>b"), "2026-10", berlin, "01 00:00 to 01 00:00: 44700 protected"},
		{"one host whitewashes", []Record{
			record(t, "a", all, "-1d protected 3 a>b"), record(t, "b", all, "-1d protected 2 a>b", "9d unprotected 2 a>b", "9d+60 protected 2 a>b"), record(t, "w", all, "-1d protected 2 a>b", "9d unprotected 2 a>b", "9d+60 protected 2 a>b"),
		}, "", nil, "01 00:00 to 01 00:00: 44580 protected, 60 unprotected; 60 unprotected say b w, not a"},
		{"a broken member sees nothing protected", []Record{record(t, "a", all, "-1d protected 3 a>b"), record(t, "b", all, "-1d protected 2 a>b"), record(t, "w", all, "-1d protected 2 a>b", "21d unprotected 2 a>b")},
			"", nil, "01 00:00 to 01 00:00: 30240 protected, 14400 unprotected; 14400 unprotected say w, not a b"},
	} {
		zone := c.zone
		if zone == nil {
			zone = time.UTC
		}
		from, to, err := Month(c.month, start.Add(time.Hour).In(zone))
		if err != nil {
			t.Fatal(err)
		}
		got := "unheard of"
		if x, known := Join(c.records).In("g", from.Format("2006-01"), from, to, Objective{UnprotectedMaxSeconds: 600}); known {
			got = "never: "
			if !x.Since.IsZero() {
				got = fmt.Sprintf("%s to %s: ", x.Since.In(zone).Format("02 15:04"), x.Until.In(zone).Format("02 15:04"))
			}
			var times []string
			for _, y := range []struct {
				seconds int64
				what    string
			}{{x.ProtectedSeconds, "protected"}, {x.UnprotectedSeconds, "unprotected"}, {x.DownSeconds, "down"}, {x.UnknownSeconds, "unknown"}} {
				if y.seconds > 0 {
					times = append(times, fmt.Sprintf("%g %s", float64(y.seconds)/60, y.what))
				}
			}
			got += strings.Join(times, ", ")
			for _, d := range x.Disputes {
				got += fmt.Sprintf("; %d %s say %s, not %s", d.Seconds/60, d.State, strings.Join(d.Members, " "), strings.Join(d.Others, " "))
			}
			if x.LeftSeconds != 600-x.UnprotectedSeconds-x.DownSeconds {
				t.Errorf("%s: %d s are left of the objective", c.name, x.LeftSeconds)
			}
		}
		if got != c.want {
			t.Errorf("%s:\n%s\nwant\n%s", c.name, got, c.want)
		}
	}
}
