package schedule

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	_ "time/tzdata" // all members have to mean the same hours, whatever is installed there

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// MinutesPerDay is what ParseMinute returns for 24:00.
const MinutesPerDay = 24 * 60

// maxQuoted limits how much of its input an error repeats.
const maxQuoted = 60

// Days is a set of weekdays, indexed by time.Weekday.
type Days [7]bool

var weekdays = []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}

// ParseDays parses lowercase days, like "daily", "mon-fri" or "sat,sun".
func ParseDays(text string) (days Days, err error) {
	for part := range strings.SplitSeq(text, ",") {
		if part == "daily" {
			part = "mon-sun"
		}
		first, last, ranged := strings.Cut(part, "-")
		from, to := slices.Index(weekdays, first), slices.Index(weekdays, last)
		if !ranged {
			to = from
		}
		if from < 0 || to < 0 {
			return days, fmt.Errorf("%q is not a day", textfmt.Short(part, maxQuoted))
		}
		for d := from; ; d = (d + 1) % 7 {
			days[d] = true
			if d == to {
				break
			}
		}
	}
	return days, nil
}

// ParseMinute parses a time from 00:00 to 24:00, and returns the minutes since midnight.
func ParseMinute(text string) (int, error) {
	h, m, _ := strings.Cut(text, ":")
	hours, err := strconv.ParseUint(h, 10, 8)
	minutes, err2 := strconv.ParseUint(m, 10, 8)
	if total := int(hours*60 + minutes); err == nil && err2 == nil && len(m) == 2 && minutes < 60 && total <= MinutesPerDay {
		return total, nil
	}
	return 0, fmt.Errorf("%q is not a time of day", textfmt.Short(text, maxQuoted))
}

// Zone loads a time zone like Europe/Berlin; "" is UTC. It refuses "Local", which differs between machines.
func Zone(name string) (*time.Location, error) {
	if zone, known := zones.Load(name); known {
		return zone.(*time.Location), nil
	}
	zone, err := time.LoadLocation(name)
	if err != nil || name == "Local" {
		return nil, fmt.Errorf("unknown time zone %q; specify one like Europe/Berlin", textfmt.Short(name, maxQuoted))
	}
	zones.Store(name, zone)
	return zone, nil
}

// zones caches locations by name. Schedules are parsed at every check, and time.LoadLocation reads a file each time.
var zones sync.Map
