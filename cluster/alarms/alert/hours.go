package alert

import (
	"fmt"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/schedule"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Schedule holds the hours during which a receiver may be notified.
type Schedule struct {
	zone  *time.Location
	spans []span
}

// span is a range of minutes of the day. If to is before from, it ends on the next day.
type span struct {
	days     schedule.Days
	from, to int
}

const hoursForm = `specify days and times like "mon-fri 08:00-18:00", "sat,sun 10:00-16:00" or "daily 22:00-06:00"`

// Schedule parses the receiver's hours.
func (r *Settings) Schedule() (Schedule, error) {
	zone, err := schedule.Zone(r.Zone)
	if err != nil {
		return Schedule{zone: time.UTC}, errdefs.At("zone", err)
	}
	s := Schedule{zone: zone}
	for _, text := range r.Hours {
		one, err := parseSpan(text)
		if err != nil {
			return s, errdefs.At("hours", fmt.Errorf("the hours %q: %w; %s", textfmt.Short(text, maxShownLen), err, hoursForm))
		}
		s.spans = append(s.spans, one)
	}
	return s, nil
}

func parseSpan(text string) (s span, err error) {
	fields := strings.Fields(strings.ToLower(text))
	if len(fields) != 2 {
		return s, fmt.Errorf("they have %d words instead of 2", len(fields))
	}
	if s.days, err = schedule.ParseDays(fields[0]); err != nil {
		return s, err
	}
	from, to, _ := strings.Cut(fields[1], "-")
	if s.from, err = schedule.ParseMinute(from); err == nil {
		s.to, err = schedule.ParseMinute(to)
	}
	if err == nil && (s.from == s.to || s.from == schedule.MinutesPerDay) {
		err = fmt.Errorf("%q is not a time", fields[1])
	}
	return s, err
}

// Open reports whether the receiver may be notified at the given time.
func (s Schedule) Open(at time.Time) bool {
	if len(s.spans) == 0 {
		return true
	}
	at = at.In(s.zone)
	now, today := at.Hour()*60+at.Minute(), int(at.Weekday())
	for _, p := range s.spans {
		yesterday := p.days[(today+6)%7]
		switch {
		case p.from < p.to && p.days[today] && now >= p.from && now < p.to:
			return true
		case p.from > p.to && (p.days[today] && now >= p.from || yesterday && now < p.to):
			return true
		}
	}
	return false
}

// Show formats a time in the receiver's time zone.
func (s Schedule) Show(at time.Time) string {
	zone := s.zone
	if zone == nil {
		zone = time.UTC
	}
	return at.In(zone).Format("2006-01-02 15:04 MST")
}
