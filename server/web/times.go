package web

import (
	"cmp"
	"fmt"
	"html/template"
	"regexp"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms/alert"
)

// A page has one time zone. Times are written in UTC and the script converts them to the reader's zone, unless the page
// sets view.Zone.

// formatTime returns a <time> element.
func formatTime(t time.Time) template.HTML {
	if t.IsZero() {
		return "unknown"
	}
	return timeTag(t, time.DateTime, "")
}

func timeTag(t time.Time, layout, attributes string) template.HTML {
	t = t.UTC()
	return template.HTML(fmt.Sprintf(`<time datetime="%s"%s>%s UTC</time>`, t.Format(time.RFC3339), attributes, t.Format(layout)))
}

// timestampPattern matches a time in an API message, with a zone abbreviation that may be numeric.
var timestampPattern = regexp.MustCompile(`\b\d{4}-\d\d-\d\d \d\d:\d\d(:\d\d)? ([A-Z]{3,5}|[+-]\d\d(\d\d)?)\b`)

// markUpTimes turns the times in a sentence into <time> elements. They keep their date, which the surrounding words
// rely on. A zone abbreviation is unambiguous only if it is UTC or belongs to here, the member's zone. Other times stay
// as they are.
func markUpTimes(text string, here *time.Location) template.HTML {
	return template.HTML(timestampPattern.ReplaceAllStringFunc(template.HTMLEscapeString(text), func(found string) string {
		parts := timestampPattern.FindStringSubmatch(found)
		layout, zone, shown := time.DateTime, parts[2], "seconds"
		if parts[1] == "" {
			layout, shown = "2006-01-02 15:04", "minutes"
		}
		clock := found[:len(layout)]
		t, err := time.Parse(layout, clock)
		if err != nil {
			return found
		}
		if zone != "UTC" {
			// The repeated hour in autumn has two abbreviations, so try the offsets of the day before and the day
			// after.
			name, offset := t.AddDate(0, 0, -1).In(here).Zone()
			if name != zone {
				name, offset = t.AddDate(0, 0, 1).In(here).Zone()
			}
			if name != zone {
				return found
			}
			t = t.Add(-time.Duration(offset) * time.Second)
		}
		return string(timeTag(t, layout, ` data-dated="`+shown+`"`))
	}))
}

// memberZone returns the name of the time zone that defines this member's months.
func memberZone() string { return cmp.Or(alert.LocalZone(), time.Now().Format("UTC-07:00")) }
