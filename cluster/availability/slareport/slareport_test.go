package slareport

import (
	"encoding/csv"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/incident"
)

var now = time.Date(2026, 12, 22, 14, 30, 0, 0, time.UTC)

func december(t *testing.T) *Report {
	t.Helper()
	r, err := New("", now, []availability.Coverage{
		{Guest: "pacs", Month: "2026-12", Since: now.Add(-1_000_000 * time.Second), Until: now, ProtectedSeconds: 1_000_000},
		{Guest: "first", Month: "2026-12"},
		{Guest: "ehr", Month: "2026-12", Since: now.Add(-1_001_919 * time.Second), Until: now, ProtectedSeconds: 999_999, UnprotectedSeconds: 1850, DownSeconds: 10, UnknownSeconds: 60, MaxSeconds: 1800, LeftSeconds: -60,
			DisputedSeconds: 600, Disputes: []availability.Dispute{{State: "unprotected", Members: []string{"w"}, Others: []string{"a", "b"}, Seconds: 600}}, Causes: []availability.Cause{
				{Code: "host-silent", Host: "b", Text: "=the <daemon> of b\nis \"silent\"", Seconds: 1850}, {Code: "starting", Text: "it was starting", Down: true, Seconds: 10},
			}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestTable(t *testing.T) {
	var b strings.Builder
	december(t).Table(&b)
	want := `December 2026 until 2026-12-22 14:30 UTC
Uptime 99.999 % in December 2026: 10s of downtime (1 guest), no incidents.
1 guest missed the objective in December 2026: ehr.
There is no data for ehr for 1m.
According to w, but not to a and b, ehr ran unprotected for 10m.
Where members disagree, the worse state counts.
Not meant to run: first.

GUEST  UPTIME     DOWN  INCIDENTS  SINCE             PROTECTED  UNPROTECTED  NOT KNOWN  OBJECTIVE  LEFT
ehr    99.999 %   10s   0          2026-12-11 00:11  99.814 %   30m50s       1m         30m        missed by 1m
pacs   100.000 %  0s    0          2026-12-11 00:43  100.000 %  0s           0s         -          -

Why:
ehr  30m50s  =the <daemon> of b\nis "silent"
ehr  10s     down: it was starting

Members disagree:
ehr  10m  unprotected according to w, but not to a and b
`
	if got := b.String(); got != want {
		t.Errorf("%s", got)
	}
}

// The headline claims what was seen, and no more.
func TestHeadlines(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Skip("this machine knows no time zones")
	}
	at := func(month time.Month, day, hour, minute int) time.Time {
		return time.Date(2026, month, day, hour, minute, 0, 0, time.UTC)
	}
	guest := func(since, until time.Time, unprotected, down, unknown, disputed int64) availability.Coverage {
		return availability.Coverage{
			Guest: "ehr", Since: since, Until: until, ProtectedSeconds: int64(until.Sub(since)/time.Second) - unprotected - down - unknown, UnprotectedSeconds: unprotected, DownSeconds: down, UnknownSeconds: unknown, DisputedSeconds: disputed,
		}
	}
	always := guest(at(12, 1, 0, 0), now, 0, 0, 0, 0)
	missed := guest(at(12, 1, 0, 0), now, 600, 0, 0, 0)
	missed.MaxSeconds, missed.LeftSeconds = 60, -540
	doubtful := missed
	doubtful.DisputedSeconds = 600
	for _, c := range []struct {
		name   string
		month  string
		zone   *time.Location
		guests []availability.Coverage
		want   string
		good   bool
	}{
		{"a cluster that is 15 minutes old", "", time.UTC, []availability.Coverage{guest(at(12, 22, 14, 15), now, 0, 0, 0, 0), {Guest: "nodisk"}}, "Every guest was protected since 14:15 on 22 December 2026", true},
		{"the same for a reader elsewhere", "", berlin, []availability.Coverage{guest(at(12, 22, 14, 15), now, 0, 0, 0, 0)}, "Every guest was protected since 15:15 on 22 December 2026", true},
		{"some seconds later", "", time.UTC, []availability.Coverage{guest(at(12, 22, 14, 15).Add(time.Second), now, 0, 0, 0, 0)}, "Every guest was protected since 14:16 on 22 December 2026", true},
		{"the month so far", "", time.UTC, []availability.Coverage{always}, "Every guest was protected since the beginning of December 2026", true},
		{"one of two is new", "", time.UTC, []availability.Coverage{always, guest(at(12, 9, 0, 0), now, 0, 0, 0, 0)}, "Every guest was protected while it was meant to run, since the beginning of December 2026", true},
		{"a whole month", "2026-11", time.UTC, []availability.Coverage{guest(at(11, 1, 0, 0), at(12, 1, 0, 0), 0, 0, 0, 0)}, "Every guest was protected throughout November 2026", true},
		{"a month that begins by another clock", "2026-11", berlin, []availability.Coverage{guest(at(10, 31, 23, 0), at(11, 30, 23, 0), 0, 0, 0, 0)}, "Every guest was protected throughout November 2026", true},
		{"the end of a month", "2026-11", time.UTC, []availability.Coverage{guest(at(11, 9, 0, 0), at(12, 1, 0, 0), 0, 0, 0, 0)}, "Every guest was protected from 00:00 on 9 November 2026 to the end of the month", true},
		{"all were deleted", "", time.UTC, []availability.Coverage{guest(at(12, 1, 0, 0), at(12, 9, 0, 0), 0, 0, 0, 0)}, "Every guest was protected from the beginning of December 2026 to 00:00 on 9 December 2026", true},
		{"a day without observations", "2026-11", time.UTC, []availability.Coverage{guest(at(11, 1, 0, 0), at(12, 1, 0, 0), 0, 0, 86400, 0)}, "Every guest was protected while it was monitored, throughout November 2026", false},
		{"a start that failed", "", time.UTC, []availability.Coverage{always, guest(at(12, 9, 0, 0), now, 0, 3600, 0, 0)}, "1 of 2 guests spent time down or unprotected in December 2026, 1h at most", false},
		{"the objective is missed", "", time.UTC, []availability.Coverage{missed, always}, "1 guest missed the objective in December 2026: ehr", false},
		{"according to one member", "", time.UTC, []availability.Coverage{doubtful, always}, "Members disagree whether every guest was protected since the beginning of December 2026", false},
		{"according to one member, and another guest in truth", "", time.UTC, []availability.Coverage{doubtful, missed}, "2 guests missed the objective in December 2026: ehr and ehr", false},
		{"no member observed anything", "", time.UTC, []availability.Coverage{{Guest: "ehr", UnknownSeconds: 60}}, "No guest was monitored in December 2026", false},
		{"none was started", "", time.UTC, []availability.Coverage{{Guest: "ehr"}}, "No guest was meant to run in December 2026", false},
		{"there is none", "", time.UTC, nil, "There is no data for any guest in December 2026", false},
	} {
		r, err := New(c.month, now.In(c.zone), c.guests)
		if err != nil {
			t.Fatal(err)
		}
		if got := r.Headline(); got != c.want || r.Good() != c.good {
			t.Errorf("%s: %s (%v), want %s", c.name, got, r.Good(), c.want)
		}
	}
}

// Strings from users and guests are treated as plain text, also in a spreadsheet and a browser.
func TestTextsStayTexts(t *testing.T) {
	var b strings.Builder
	if err := december(t).CSV(&b); err != nil {
		t.Fatal(err)
	}
	rows, err := csv.NewReader(strings.NewReader(b.String())).ReadAll()
	if err != nil || len(rows) != 5 || rows[1][0] != "ehr" || rows[1][8] != "1850" || rows[1][14] != "600" || rows[4][0] != "pacs" {
		t.Fatalf("%q, %v", rows, err)
	}
	if text := rows[1][11]; strings.HasPrefix(text, "=") {
		t.Errorf("a spreadsheet would compute %q", text)
	}
	b.Reset()
	if err := december(t).HTML(&b); err != nil {
		t.Fatal(err)
	}
	if got := b.String(); strings.Contains(got, "<daemon>") || !strings.Contains(got, "&lt;daemon&gt;") || !strings.Contains(got, "missed by 1m") || strings.Contains(got, "http") {
		t.Errorf("%s", got)
	}
}

func TestTimes(t *testing.T) {
	for seconds, want := range map[int64]string{0: "0s", 59: "59s", 60: "1m", 61: "1m1s", 3600: "1h", 3601: "1h0m1s", 3660: "1h1m", 86400: "1d", 90000: "1d1h", 86400*2 + 5: "2d5s", 36000: "10h", 600: "10m", -60: "-1m"} {
		if got := Time(seconds); got != want {
			t.Errorf("%d seconds: %s, want %s", seconds, got, want)
		}
	}
}

func TestAMonthWithOneBadSecondIsNotPerfect(t *testing.T) {
	if got := Share(availability.Coverage{ProtectedSeconds: 2_678_399, UnprotectedSeconds: 1}); got != "99.999 %" {
		t.Error(got)
	}
}

// A guest that is being started does not count as one that is not meant to run.
func TestAGuestThatIsBeingStarted(t *testing.T) {
	r, err := New("2026-12", time.Date(2026, 12, 22, 14, 5, 0, 0, time.UTC), []availability.Coverage{{Guest: "ehr2", Starting: true}, {Guest: "nodisk"}})
	if err != nil {
		t.Fatal(err)
	}
	if got := r.Headline() + ": " + strings.Join(r.Remarks(), " "); got != "No guest has run yet in December 2026: Starting: ehr2. Not meant to run: nodisk." {
		t.Error(got)
	}
}

func TestUptimeAndIncidentsAreInEveryFormat(t *testing.T) {
	r := december(t)
	r.Incidents = []incident.Incident{{Effects: []incident.Effect{{Guest: "ehr"}, {Guest: "ehr"}}}}
	ehr := &r.Guests[slices.IndexFunc(r.Guests, func(c availability.Coverage) bool { return c.Guest == "ehr" })]
	ehr.OneCopyPlannedSeconds, ehr.OneCopyUnplannedSeconds = 60, 7
	var table, page strings.Builder
	rows, err := json.Marshal(r.Rows())
	if err = errors.Join(err, r.CSV(&table), r.HTML(&page)); err != nil {
		t.Fatal(err)
	}
	for got, all := range map[string][]string{
		table.String(): {",uptime_percent,incidents,one_copy_planned_seconds,one_copy_unplanned_seconds\n", ",99.999,1,60,7\n", ",100.000,0,0,0\n", ",,0,0,0\n"},
		page.String():  {"Uptime 99.999 % in December 2026: 10s of downtime (1 guest), 1 incident; time with one copy: 1m planned, 7s unplanned."},
		string(rows):   {`"uptime_percent":99.999,`, `"incidents":1}`, `"incidents":0}`},
	} {
		for _, want := range all {
			if !strings.Contains(got, want) {
				t.Errorf("no %q in %s", want, got)
			}
		}
	}
	r.IncidentWarnings = []string{"b is not responding"}
	if r.Rows()[0].Incidents != nil || !strings.Contains(r.Summary(), "at least 1 incident;") {
		t.Errorf("an incomplete count is given as a fact: %s", r.Summary())
	}
}
