package schedule

import (
	"fmt"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// TimeForms lists example times.
const TimeForms = `"22:00", "2027-03-27 22:00" or "2027-03-27 22:00+01:00"`

// ParseTime parses a time in one of the TimeForms, in zone unless it has an offset. A time of day alone means its first
// occurrence later than after. Times that daylight saving skips or repeats are refused: unlike with a schedule, the
// user can be asked.
func ParseTime(text string, zone *time.Location, after time.Time) (time.Time, error) {
	typed := strings.Replace(strings.TrimSpace(text), "T", " ", 1)
	if minute, err := ParseMinute(typed); err == nil {
		local := after.In(zone)
		if minute <= local.Hour()*60+local.Minute() {
			minute += MinutesPerDay
		}
		return uniqueTime(time.Date(local.Year(), local.Month(), local.Day(), 0, minute, 0, 0, time.UTC), zone)
	}
	for _, layout := range []string{"2006-01-02 15:04", time.DateTime} {
		if at, err := time.Parse(layout+"Z07:00", typed); err == nil {
			return at, nil
		}
		if wall, err := time.Parse(layout, typed); err == nil {
			return uniqueTime(wall, zone)
		}
	}
	return time.Time{}, fmt.Errorf("%q is not a time; write it like %s", textfmt.Short(text, maxQuoted), TimeForms)
}

// uniqueTime interprets wall, given in UTC, as a local time in zone. It returns an error unless that occurs exactly
// once.
func uniqueTime(wall time.Time, zone *time.Location) (time.Time, error) {
	var found []time.Time
	for _, near := range []time.Time{wall.Add(-day), wall.Add(day)} { // the offsets before and after a transition
		_, offset := near.In(zone).Zone()
		at := wall.Add(-time.Duration(offset) * time.Second).In(zone)
		if _, then := at.Zone(); then == offset && (len(found) == 0 || !found[0].Equal(at)) {
			found = append(found, at)
		}
	}
	const shown = "2006-01-02 15:04"
	switch len(found) {
	case 0:
		return time.Time{}, fmt.Errorf("%s is skipped by daylight saving time: specify an earlier or later time", wall.Format(shown))
	case 1:
		return found[0], nil
	}
	return time.Time{}, fmt.Errorf("%s occurs twice because of daylight saving time: specify %q for the first or %q for the second",
		wall.Format(shown), found[0].Format(shown+"Z07:00"), found[1].Format(shown+"Z07:00"))
}
