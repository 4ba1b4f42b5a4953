package schedule

import (
	"strings"
	"testing"
	"time"
)

func at(t *testing.T, text string) time.Time {
	t.Helper()
	when, err := time.Parse("2006-01-02T15:04Z07:00", text)
	if err != nil {
		t.Fatal(err)
	}
	return when
}

func must(t *testing.T, text, zone string) Schedule {
	t.Helper()
	s, err := Parse(text, zone)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestNext(t *testing.T) {
	for _, c := range []struct{ name, text, zone, times string }{ // each of the times follows the one before
		{"daily", "daily 02:00", "", "2026-12-31T01:59Z 2026-12-31T02:00Z 2027-01-01T02:00Z"},
		{"over a weekend", "Mon-Fri 22:00,12:00", "", "2026-12-25T11:00Z 2026-12-25T12:00Z 2026-12-25T22:00Z 2026-12-28T12:00Z"},
		{"the day is the zone's", "sun 00:30", "Asia/Tokyo", "2026-12-25T00:00Z 2026-12-26T15:30Z 2027-01-02T15:30Z"},
		{"an hour is left out", "daily 02:30", "Europe/Berlin", "2026-03-28T02:30+01:00 2026-03-29T03:30+02:00 2026-03-30T02:30+02:00"},
		{"the same in the west", "daily 02:30", "America/New_York", "2026-03-07T02:30-05:00 2026-03-08T03:30-04:00 2026-03-09T02:30-04:00"},
		{"midnight is left out", "sun 00:00", "America/Santiago", "2026-08-30T00:00-04:00 2026-09-06T01:00-03:00 2026-09-13T00:00-03:00"},
		{"hours", "every 6h", "Europe/Berlin", "2026-03-28T17:10Z 2026-03-28T18:00Z 2026-03-29T00:00Z 2026-03-29T06:00Z"},
		{"days", "every 2d", "", "1970-01-02T12:00Z 1970-01-03T00:00Z 1970-01-05T00:00Z"},
	} {
		s, times := must(t, c.text, c.zone), strings.Fields(c.times)
		for i, want := range times[1:] {
			if got := s.Next(at(t, times[i])); !got.Equal(at(t, want)) {
				t.Errorf("%s: after %s comes %v, want %s", c.name, times[i], got, want)
			}
		}
	}
}

// A caller that polls every ten minutes for a year runs the job once a day, whatever the zone's clock changes.
func TestOnceADay(t *testing.T) {
	for _, zone := range []string{"Europe/Berlin", "America/New_York", "America/Santiago", "Australia/Lord_Howe"} {
		for _, text := range []string{"daily 00:00", "daily 01:30", "daily 02:10"} {
			s := must(t, text, zone)
			last := time.Date(2025, 12, 31, 12, 0, 0, 0, s.zone)
			days := map[int]int{}
			for now := last; s.In(now).Year() < 2027; now = now.Add(10 * time.Minute) {
				if s.Due(last, now) {
					last = now
					days[s.In(now).YearDay()]++
				}
			}
			for d := 1; d <= 365; d++ {
				if days[d] != 1 {
					t.Errorf("%s in %s: %d times on day %d", text, zone, days[d], d)
				}
			}
		}
	}
}

func TestDue(t *testing.T) {
	s := must(t, "daily 02:00", "")
	for _, c := range []struct {
		name, last, now string
		due             bool
	}{
		{"before its time", "2026-12-24T02:00Z", "2026-12-25T01:59Z", false},
		{"at its time", "2026-12-24T02:00Z", "2026-12-25T02:00Z", true},
		{"all were off for days", "2026-12-20T02:00Z", "2026-12-25T09:00Z", true},
		{"which is made up for once", "2026-12-25T09:00Z", "2026-12-25T09:01Z", false},
		{"the clock is set back a little", "2026-12-25T02:00Z", "2026-12-25T01:50Z", false},
		{"and passes the time again", "2026-12-25T02:00Z", "2026-12-25T02:00Z", false},
		{"the clock was years ahead", "2036-01-01T02:00Z", "2026-12-25T09:00Z", true},
	} {
		if got := s.Due(at(t, c.last), at(t, c.now)); got != c.due {
			t.Errorf("%s: due is %v", c.name, got)
		}
	}
	if (Schedule{}).Due(at(t, "2026-01-01T00:00Z"), at(t, "2027-01-01T00:00Z")) {
		t.Error("no schedule is due")
	}
}

func TestWhatIsNoSchedule(t *testing.T) {
	for text, want := range map[string]string{
		"": "0 words", "02:00": "1 words", "0 2 * * *": "5 words", "monday 02:00": "not a day", "daily 2": "not a time", "daily 25:00": "not a time", "daily 24:00": "00:00",
		"daily 02:00,": "not a time", "every 0h": "not an interval", "every -1h": "not an interval", "every 90s": "not an interval", "every 367d": "not an interval", "every d": "not an interval",
		"every 1h1d": "not an interval", "every 2562047d": "not an interval", "daily " + strings.Repeat("02:00,", 40): "200 bytes",
	} {
		if _, err := Parse(text, ""); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), Forms) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
	for _, zone := range []string{"Local", "Mars/Olympus", "../etc/passwd"} {
		if _, err := Parse("daily 02:00", zone); err == nil || !strings.Contains(err.Error(), "unknown time zone") {
			t.Errorf("%q: %v", zone, err)
		}
	}
}
