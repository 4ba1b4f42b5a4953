package deliver

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	maxSubject    = 140 // bytes
	maxFullAlarms = 25  // alarms shown in full; the rest are counted
	maxText       = 500 // bytes of one text of an alarm
)

// subject returns a one-line summary of the letter.
func subject(l Letter) string {
	word, first, others := "", alarms.Alarm{}, len(l.New)+len(l.Over)+l.OverToo
	switch {
	case len(l.Heads) > 0:
		return "Pollux: heads of the logs at " + l.From + ", " + l.At.UTC().Format(time.DateOnly)
	case l.Test:
		return "Pollux: test alert"
	case len(l.New) == 0 && len(l.Over) > 0 && l.Over[0].Code == alarms.Incident:
		word, first = "resolved: ", l.Over[0]
	case len(l.New) > 0:
		first = l.New[0]
		if urgent(l.New) {
			word = "ACT NOW: "
		}
	case len(l.Over) > 0:
		word, first = "cleared: ", l.Over[0]
	case l.OverToo > 0:
		return fmt.Sprintf("Pollux: cleared: %d alarms", l.OverToo)
	case len(l.Still) > 0:
		word, first, others = "still open: ", l.Still[0], len(l.Still)
	}
	more := ""
	if others > 1 {
		more = fmt.Sprintf(" (and %d more)", others-1)
	}
	const product = "Pollux: "
	return product + word + textfmt.Short(first.Text, maxSubject-len(product+word+more)) + more
}

// urgent reports whether any alarm is critical. The first one is their cause, and may itself be only a warning.
func urgent(all []alarms.Alarm) bool {
	return slices.ContainsFunc(all, func(a alarms.Alarm) bool { return a.Severity == alarms.Critical })
}

// detail is the level of detail for each list of alarms.
type detail struct {
	full  int // alarms shown in full
	brief int // further alarms shown as one line; the rest are counted
}

// details are tried in order until the text fits its limit. Full detail for the first alarms is worth more than a line
// for each.
var details = []detail{{maxFullAlarms, 0}, {10, 15}, {5, 20}, {3, 20}, {2, 15}, {1, 15}, {1, 8}, {1, 3}, {0, 8}, {0, 3}, {0, 1}, {0, 0}}

// body returns the letter as text for people: what happened to what, since when, the remedy, and links. It has at most
// limit bytes; 0 means no limit.
func body(r alert.Receiver, l Letter, limit int) (text string) {
	if len(l.Heads) > 0 {
		return headsText(l)
	}
	for _, d := range details {
		if text = compose(r, l, d); limit == 0 || len(text) <= limit {
			return text
		}
	}
	return string(textfmt.WholeRunes([]byte(text[:limit])))
}

func compose(r alert.Receiver, l Letter, d detail) string {
	var b strings.Builder
	s, _ := r.Schedule() // validated earlier; otherwise times are in UTC
	if l.Test {
		fmt.Fprintf(&b, "This is a test: %s reaches the receiver %s. Nothing has happened.\n", l.From, r.Name)
	}
	if l.Now != "" && !l.Test && len(r.Guests) == 0 {
		fmt.Fprintf(&b, "Now: %s\n\n", textfmt.Short(l.Now, maxText))
	}
	list(&b, "NEW", l.New, l, s, d)
	over(&b, l, s, d)
	list(&b, "STILL OPEN", l.Still, l, s, d)
	b.WriteString("\n")
	for _, p := range l.Pages {
		fmt.Fprintf(&b, "Console: %s/\n", p)
	}
	if len(l.New)+len(l.Still) > 0 {
		b.WriteString("Acknowledge an alarm on its page to stop reminders.\n")
	}
	fmt.Fprintf(&b, "Sent by %s at %s to the receiver %s.\n", l.From, s.Show(l.At), r.Name)
	return b.String()
}

func list(b *strings.Builder, title string, all []alarms.Alarm, l Letter, s alert.Schedule, d detail) {
	if len(all) == 0 {
		return
	}
	all = alarms.Fold(all)
	fmt.Fprintf(b, "%s\n", title)
	for i, a := range all[:min(len(all), d.full+d.brief)] {
		mark := "!"
		if a.Severity != alarms.Critical {
			mark = "-"
		}
		if i >= d.full {
			fmt.Fprintf(b, "%s %s\n", mark, textfmt.Short(a.Text, maxSubject))
			continue
		}
		fmt.Fprintf(b, "\n%s %s\n", mark, fullText(a))
		if !a.Since.IsZero() {
			fmt.Fprintf(b, "  Since:  %s (%s)\n", s.Show(a.Since), ago(l.At.Sub(a.Since)))
		}
		if a.Remedy != "" {
			fmt.Fprintf(b, "  Action: %s\n", textfmt.Short(a.Remedy, maxText))
		}
		if a.Acknowledged != nil {
			who := textfmt.Short(strings.TrimPrefix(a.Acknowledged.By, "user:"), maxText)
			fmt.Fprintf(b, "  Acknowledged by %s\n", strings.TrimSuffix(who+": "+textfmt.Short(a.Acknowledged.Note, maxText), ": "))
		}
		if link := alarmURL(a, l); link != "" {
			fmt.Fprintf(b, "  Page:   %s\n", link)
		}
		if a.Manual != "" {
			fmt.Fprintf(b, "  Manual: docs/%s\n", textfmt.Short(a.Manual, maxText))
		}
		if a.ID != "" {
			fmt.Fprintf(b, "  ID:     %s\n", textfmt.Short(a.ID, maxText))
		}
	}
	if more := len(all) - d.full - d.brief; more > 0 {
		fmt.Fprintf(b, "\nand %d more.\n", more)
	}
	b.WriteString("\n")
}

func over(b *strings.Builder, l Letter, s alert.Schedule, d detail) {
	if len(l.Over)+l.OverToo == 0 {
		return
	}
	b.WriteString("CLEARED\n\n")
	shown := min(len(l.Over), d.full+d.brief)
	for i, a := range l.Over[:shown] {
		if a.Code == alarms.Incident && len(l.New)+i >= d.full { // what is new needs the space
			fmt.Fprintf(b, "+ Resolved: %s\n", textfmt.Short(a.Text, maxSubject))
			continue
		}
		if a.Code == alarms.Incident {
			fmt.Fprintf(b, "+ Resolved: %s\n  Action: %s\n", fullText(a), textfmt.Short(a.Remedy, maxText))
			continue
		}
		since := ""
		if !a.Since.IsZero() {
			since = ", since " + s.Show(a.Since)
		}
		fmt.Fprintf(b, "+ Cleared: %s%s\n", textfmt.Short(a.Text, maxText), since)
	}
	if more := len(l.Over) - shown + l.OverToo; more > 0 {
		fmt.Fprintf(b, "+ %d more reported alarms have cleared.\n", more)
	}
	b.WriteString("\n")
}

// fullText gives an incident, which has several sentences, twice the space of an alarm.
func fullText(a alarms.Alarm) string {
	if a.Code == alarms.Incident {
		return textfmt.Short(a.Text, 2*maxText)
	}
	return textfmt.Short(a.Text, maxText)
}

// alarmURL returns the alarm's page in the web console.
func alarmURL(a alarms.Alarm, l Letter) string {
	switch {
	case len(l.Pages) == 0:
		return ""
	case a.Code == alarms.Incident:
		return l.Pages[0] + "/incidents/" + url.PathEscape(a.ID)
	case a.Guest != "":
		return l.Pages[0] + "/guests/" + url.PathEscape(a.Guest)
	case a.Host != "":
		return l.Pages[0] + "/hosts/" + url.PathEscape(a.Host)
	}
	return l.Pages[0] + "/"
}

// ago formats an elapsed time.
func ago(d time.Duration) string {
	switch {
	case d < time.Minute:
		return "just now"
	case d < 2*time.Minute:
		return "a minute ago"
	case d < 2*time.Hour:
		return fmt.Sprintf("%d minutes ago", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%d hours ago", int(d.Hours()))
	}
	return fmt.Sprintf("%d days ago", int(d.Hours()/24))
}
