// Package schedule computes when recurring work is due: at times of day on days of the week, or at an interval. It has
// no clock.
//
// Each time of day counts once, even if daylight saving time skips or repeats it. Any number of missed times causes one
// catch-up run; see Schedule.Due.
package schedule

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	// MinInterval and MaxInterval limit an interval.
	MinInterval, MaxInterval = time.Minute, 366 * day
	// maxTextBytes limits the text of a schedule.
	maxTextBytes = 200
	// maxSkew is how far two machines' clocks may differ before one counts as wrong.
	maxSkew = time.Hour
	day     = 24 * time.Hour
)

// Forms lists example schedules.
const Forms = `"daily 02:00", "mon-fri 12:00,22:00", "sun 03:30" or "every 6h"`

// Schedule is a recurrence rule. The zero value is never due.
type Schedule struct {
	zone    *time.Location
	every   time.Duration // if 0, days and minutes apply
	days    Days
	minutes []int // minutes since midnight
}

// Parse parses a schedule in one of the Forms. zone is its time zone, as accepted by Zone.
func Parse(text, zone string) (Schedule, error) {
	s, err := parse(text)
	if err != nil {
		return Schedule{}, errdefs.At("when", fmt.Errorf("the schedule %q: %w; write it like %s", textfmt.Short(text, maxQuoted), err, Forms))
	}
	if s.zone, err = Zone(zone); err != nil {
		return Schedule{}, errdefs.At("zone", err)
	}
	return s, nil
}

func parse(text string) (s Schedule, err error) {
	if len(text) > maxTextBytes {
		return s, fmt.Errorf("it has more than %d bytes", maxTextBytes)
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
		if m == MinutesPerDay {
			return s, errors.New("midnight is 00:00")
		}
		s.minutes = append(s.minutes, m)
	}
	return s, nil
}

// interval parses a duration like 90m, 6h or 30d.
func interval(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if number, is := strings.CutSuffix(text, "d"); is {
		var days uint64
		days, err = strconv.ParseUint(number, 10, 16)
		d = time.Duration(days) * day
	}
	if err != nil || d > MaxInterval || d < MinInterval || d%time.Minute != 0 {
		return 0, fmt.Errorf("%q is not an interval of whole minutes from 1m to %dd", textfmt.Short(text, maxQuoted), MaxInterval/day)
	}
	return d, nil
}

// Next returns the schedule's first time later than after, or zero for the zero Schedule. Intervals count from the Unix
// epoch, so they don't drift and ignore daylight saving time.
func (s Schedule) Next(after time.Time) (next time.Time) {
	if s.every > 0 {
		step := int64(s.every / time.Second)
		return time.Unix((after.Unix()/step+1)*step, 0).In(s.zone)
	}
	if s.zone == nil {
		return next
	}
	year, month, today := after.In(s.zone).Date()
	for d := today - 1; d <= today+7; d++ { // a time that daylight saving skipped yesterday may fall on today
		date := time.Date(year, month, d, 0, 0, 0, 0, time.UTC)
		if !s.days[date.Weekday()] {
			continue
		}
		for _, m := range s.minutes {
			if at := s.fromWallTime(date.Add(time.Duration(m) * time.Minute)); at.After(after) && (next.IsZero() || at.Before(next)) {
				next = at
			}
		}
	}
	return next
}

// fromWallTime interprets wall, given in UTC, as a local time in the schedule's zone. A time that daylight saving skips
// is moved later by the size of the jump.
func (s Schedule) fromWallTime(wall time.Time) time.Time {
	at := time.Date(wall.Year(), wall.Month(), wall.Day(), wall.Hour(), wall.Minute(), 0, 0, s.zone)
	_, offset := at.Zone()
	if early := wall.Unix() - at.Unix() - int64(offset); early > 0 { // time.Date may return a time before the gap
		return at.Add(time.Duration(early) * time.Second)
	}
	return at
}

// Due reports whether a scheduled time has come since last, which is when the work last started or was scheduled. It is
// also due if last is Ahead, so that a clock that was wrong by years does not postpone it by years.
func (s Schedule) Due(last, now time.Time) bool {
	next := s.Next(last)
	return !next.IsZero() && (!now.Before(next) || Ahead(last, now))
}

// Ahead reports whether a supposedly past time is so far in the future that a clock was wrong then, or is now.
func Ahead(past, now time.Time) bool { return past.Sub(now) > maxSkew }

// In returns at in the schedule's time zone.
func (s Schedule) In(at time.Time) time.Time {
	if s.zone == nil {
		return at.UTC()
	}
	return at.In(s.zone)
}
