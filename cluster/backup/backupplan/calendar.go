package backupplan

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// Calendar keeps one backup for each of the last N hours, days, weeks, months and years that have one.
type Calendar struct {
	KeepHourly  int `json:"keep_hourly,omitempty"`
	KeepDaily   int `json:"keep_daily,omitempty"`
	KeepWeekly  int `json:"keep_weekly,omitempty"`
	KeepMonthly int `json:"keep_monthly,omitempty"`
	KeepYearly  int `json:"keep_yearly,omitempty"`
}

// maxPeriods limits each count of a Calendar.
const maxPeriods = 1000

// Rule is one count of a Calendar.
type Rule struct {
	Name, Unit string // "daily", "days"
	Count      *int
	period     func(local time.Time) int64 // ascends with time
}

// Rules returns the five rules, whose counts point into c.
func (c *Calendar) Rules() []Rule {
	return []Rule{
		{"hourly", "hours", &c.KeepHourly, func(t time.Time) int64 { return t.Unix() - int64(t.Minute()*60+t.Second()) }}, // a repeated hour is two
		{"daily", "days", &c.KeepDaily, func(t time.Time) int64 { return int64(t.Year()*1000 + t.YearDay()) }},
		{"weekly", "weeks", &c.KeepWeekly, func(t time.Time) int64 { year, week := t.ISOWeek(); return int64(year*100 + week) }},
		{"monthly", "months", &c.KeepMonthly, func(t time.Time) int64 { return int64(t.Year()*100 + int(t.Month())) }},
		{"yearly", "years", &c.KeepYearly, func(t time.Time) int64 { return int64(t.Year()) }},
	}
}

// CheckCounts rejects counts that are out of range.
func (c Calendar) CheckCounts() error {
	for _, r := range c.Rules() {
		if *r.Count < 0 || *r.Count > maxPeriods {
			return fmt.Errorf("%s retention must be 0 to %d %s, not %d", r.Name, maxPeriods, r.Unit, *r.Count)
		}
	}
	return nil
}

// ShorterThan reports whether any count is lower than in another calendar.
func (c Calendar) ShorterThan(old Calendar) bool {
	return !slices.EqualFunc(c.Rules(), old.Rules(), func(a, b Rule) bool { return *a.Count >= *b.Count })
}

// Level returns the cluster level that the calendar needs. Older members would ignore it and delete what it keeps.
func (c Calendar) Level() int {
	if c == (Calendar{}) {
		return 0
	}
	return 4
}

// CalendarText returns a suffix for a description of the retention, such as ", 7 daily, 10 yearly".
func (c Calendar) CalendarText() (text string) {
	for _, r := range c.Rules() {
		if *r.Count > 0 {
			text += fmt.Sprintf(", %d %s", *r.Count, r.Name)
		}
	}
	return text
}

// Candidate is a backup that a Calendar may keep.
type Candidate struct {
	Time  time.Time // in the zone whose calendar applies
	Depth int       // in its chain. A period is represented by its first backup of the lowest depth, which has the fewest ancestors
	// Suspect backups never displace others, but are kept as long as they would be otherwise: the damage may be small,
	// or a transient read error.
	Suspect bool
}

// Select returns the names of the rules that keep each backup. Backups are in the order of their creation, whatever
// their dates.
func (c Calendar) Select(backups []Candidate) [][]string {
	reasons := make([][]string, len(backups))
	for _, r := range c.Rules() {
		for _, i := range append(r.keeps(backups, false), r.keeps(backups, true)...) {
			if !slices.Contains(reasons[i], r.Name) {
				reasons[i] = append(reasons[i], r.Name)
			}
		}
	}
	return reasons
}

func (r Rule) keeps(backups []Candidate, withSuspects bool) (kept []int) {
	if *r.Count == 0 {
		return nil
	}
	best := map[int64]int{}
	for i, b := range backups {
		period := r.period(b.Time)
		if j, seen := best[period]; (withSuspects || !b.Suspect) && (!seen || b.Depth < backups[j].Depth) {
			best[period] = i
		}
	}
	// A period expires when Count others have followed it. Followers with earlier dates are counted separately, so that
	// a clock that steps back displaces nothing at once, and a backup dated in the future is not kept until then.
	var followers []int64
	for _, i := range slices.Backward(slices.Sorted(maps.Values(best))) {
		period := r.period(backups[i].Time)
		earlier, _ := slices.BinarySearch(followers, period)
		end := len(followers)
		if newest := r.period(backups[len(backups)-1].Time); period <= newest { // dates beyond it have turned out wrong
			end, _ = slices.BinarySearch(followers, newest+1)
		}
		if later := end - earlier; later < *r.Count && earlier <= *r.Count {
			kept = append(kept, i)
		}
		followers = slices.Insert(followers, earlier, period)
	}
	return kept
}
