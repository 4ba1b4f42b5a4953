// Package schedule says when something that recurs is due: on days of the week at times of the day, or at an interval. It has no clock, and does not
// know what is done at these times.
//
// Each time of a day counts once, also where daylight saving leaves it out or repeats it. Times that were missed are made up for once, however many they
// were: see Schedule.Due.
package schedule

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	// EveryMin and EveryMax bound an interval.
	EveryMin, EveryMax = time.Minute, 366 * day
	// textMax bounds the words of a schedule.
	textMax = 200
	// skew is by how much the clocks of two machines may differ before one of them counts as wrong.
	skew = time.Hour
	day  = 24 * time.Hour
)

// Forms says how a schedule is written.
const Forms = `"daily 02:00", "mon-fri 12:00,22:00", "sun 03:30" or "every 6h"`

// Schedule is when something recurs. The zero value is never due.
type Schedule struct {
	zone    *time.Location
	every   time.Duration // or else:
	days    Days
	minutes []int // of such a day
}

// Parse reads a schedule in one of the Forms. zone is that of its days and times, as Zone takes it.
func Parse(text, zone string) (Schedule, error) {
	s, err := parse(text)
	if err != nil {
		return Schedule{}, fmt.Errorf("the schedule %q: %w; write it like %s", textfmt.Short(text, shownMax), err, Forms)
	}
	if s.zone, err = Zone(zone); err != nil {
		return Schedule{}, err
	}
	return s, nil
}

func parse(text string) (s Schedule, err error) {
	if len(text) > textMax {
		return s, fmt.Errorf("it has more than %d bytes", textMax)
	}
	words := strings.Fields(strings.ToLower(text))
	if len(words) != 2 {
		return s, fmt.Errorf("it has %d words instead of 2", len(words))
	}
	if words[0] == "every" {
		s.every, err = interval(words[1])
		return s, err
	}
	if s.days, err = ParseDays(words[0]); err != nil {
		return s, err
	}
	for part := range strings.SplitSeq(words[1], ",") {
		m, err := ParseMinute(part)
		if err != nil {
			return s, err
		}
		if m == MinutesADay {
			return s, errors.New("midnight is 00:00")
		}
		s.minutes = append(s.minutes, m)
	}
	return s, nil
}

// interval reads one like 90m, 6h or 30d.
func interval(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if number, is := strings.CutSuffix(text, "d"); is {
		var days uint64
		days, err = strconv.ParseUint(number, 10, 16)
		d = time.Duration(days) * day
	}
	if err != nil || d > EveryMax || d < EveryMin || d%time.Minute != 0 {
		return 0, fmt.Errorf("%q is not an interval of whole minutes from 1m to %dd", textfmt.Short(text, shownMax), EveryMax/day)
	}
	return d, nil
}

// Next is the first of the schedule's times after a moment; zero for the zero Schedule. Intervals count from midnight in UTC of 1 January 1970, so they
// neither drift nor heed daylight saving.
func (s Schedule) Next(after time.Time) (next time.Time) {
	if s.every > 0 {
		step := int64(s.every / time.Second)
		return time.Unix((after.Unix()/step+1)*step, 0).In(s.zone)
	}
	if s.zone == nil {
		return next
	}
	year, month, today := after.In(s.zone).Date()
	for d := today - 1; d <= today+7; d++ { // a time of yesterday that the clocks have left out may be today's
		date := time.Date(year, month, d, 0, 0, 0, 0, time.UTC)
		if !s.days[date.Weekday()] {
			continue
		}
		for _, m := range s.minutes {
			if at := s.onClocks(date.Add(time.Duration(m) * time.Minute)); at.After(after) && (next.IsZero() || at.Before(next)) {
				next = at
			}
		}
	}
	return next
}

// onClocks is the moment at which the zone's clocks show what those of UTC show at wall. If they leave that out, it is later by as much as they jump.
func (s Schedule) onClocks(wall time.Time) time.Time {
	at := time.Date(wall.Year(), wall.Month(), wall.Day(), wall.Hour(), wall.Minute(), 0, 0, s.zone)
	_, offset := at.Zone()
	if early := wall.Unix() - at.Unix() - int64(offset); early > 0 { // time.Date may answer with a moment before the gap
		return at.Add(time.Duration(early) * time.Second)
	}
	return at
}

// Due says whether a time of the schedule has come since last, which is when the thing was begun the last time, or when it was scheduled. It is also due
// if last is Ahead: a clock that was wrong by years must not put it off by years.
func (s Schedule) Due(last, now time.Time) bool {
	next := s.Next(last)
	return !next.IsZero() && (!now.Before(next) || Ahead(last, now))
}

// Ahead says that a moment which should be past is so far in the future that a clock was wrong then, or is now.
func Ahead(past, now time.Time) bool { return past.Sub(now) > skew }

// In is a moment as the clocks of the schedule's zone show it.
func (s Schedule) In(at time.Time) time.Time {
	if s.zone == nil {
		return at.UTC()
	}
	return at.In(s.zone)
}
