package web

import (
	"cmp"
	"fmt"
	"html/template"
	"regexp"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms/alert"
)

// A page has one time zone. It is written in UTC, and the script has it told by the reader's clock, unless it has a zone of its own: view.Zone.

// when is a moment.
func when(t time.Time) template.HTML {
	if t.IsZero() {
		return "unknown"
	}
	return timeTag(t, time.DateTime, "")
}

func timeTag(t time.Time, layout, attributes string) template.HTML {
	t = t.UTC()
	return template.HTML(fmt.Sprintf(`<time datetime="%s"%s>%s UTC</time>`, t.Format(time.RFC3339), attributes, t.Format(layout)))
}

// spelled is a moment as the sentences of the API have it: with the short name of its zone, which may be a number.
var spelled = regexp.MustCompile(`\b\d{4}-\d\d-\d\d \d\d:\d\d(:\d\d)? ([A-Z]{3,5}|[+-]\d\d(\d\d)?)\b`)

// timed is a sentence whose moments are told as all others on the page. They keep their date, which the words around them count on. A short
// name tells a zone only if it is UTC or the member's own, here. Other moments stay as they are, with that name.
func timed(text string, here *time.Location) template.HTML {
	return template.HTML(spelled.ReplaceAllStringFunc(template.HTMLEscapeString(text), func(found string) string {
		parts := spelled.FindStringSubmatch(found)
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
			// The hour that comes twice in autumn has two names: the offsets of the day before and of the day after are both tried.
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

// memberZone is the name of the zone by which this member's months begin.
func memberZone() string { return cmp.Or(alert.LocalZone(), time.Now().Format("UTC-07:00")) }
