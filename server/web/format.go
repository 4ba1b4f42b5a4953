package web

import (
	"encoding/json"
	"fmt"
	"html/template"
	"io/fs"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/availability/slareport"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/incident/evidence"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// tone is the severity with which something is shown, by a shape and a colour.
type tone string

const (
	toneOK       tone = "ok"
	toneWarning  tone = "warn"
	toneCritical tone = "bad"
	toneNeutral  tone = "soft"
)

func (t tone) shape() string {
	switch t {
	case toneOK:
		return "✓"
	case toneWarning:
		return "◆"
	case toneCritical:
		return "▲"
	}
	return "○"
}

// toneOf returns the tone of a guest's state.
func toneOf(state string, against []reason, ready bool) tone {
	switch {
	case ready:
		return toneOK
	case health.IsInactive(state) || state == health.Stopping:
		return toneNeutral
	case health.IsOutage(state), state == health.Starting && len(against) > 0: // no host runs it, and it needs an operator
		return toneCritical
	}
	return toneWarning
}

func toneOfAlarm(severity alarms.Severity) tone {
	if severity == "act" {
		return toneCritical
	}
	return toneWarning
}

// span formats a duration in its one or two most significant units.
func span(seconds float64) string {
	d := time.Duration(seconds * float64(time.Second)).Round(time.Second)
	unit := func(n time.Duration, one string) string {
		if n == 1 {
			return "1 " + one
		}
		return fmt.Sprintf("%d %ss", n, one)
	}
	switch {
	case d <= 0:
		return "0"
	case d < 100*time.Second:
		return fmt.Sprintf("%d s", d/time.Second)
	case d < 100*time.Minute:
		return fmt.Sprintf("%d min", d.Round(time.Minute)/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h %d min", d/time.Hour, d%time.Hour/time.Minute)
	}
	return unit(d.Round(24*time.Hour)/(24*time.Hour), "day")
}

// size formats a number of bytes.
func size(bytes any) string {
	n, unit := number(bytes), 0
	units := []string{"bytes", "KiB", "MiB", "GiB", "TiB", "PiB"}
	for n >= 1024 && unit < len(units)-1 {
		n, unit = n/1024, unit+1
	}
	if unit == 0 || n >= 10 {
		return fmt.Sprintf("%.0f %s", n, units[unit])
	}
	return fmt.Sprintf("%.1f %s", n, units[unit])
}

func number(v any) float64 {
	switch v := v.(type) {
	case float64:
		return v
	case int:
		return float64(v)
	case int64:
		return float64(v)
	case uint64:
		return float64(v)
	}
	return 0
}

// count formats n with the singular or plural noun.
func count(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// countOrNo is count with a word for zero, for a heading.
func countOrNo(n int, one, many string) string {
	if n == 0 {
		return "no " + many
	}
	return count(n, one, many)
}

// joinNames joins names for a sentence, and abbreviates a long list.
func joinNames(names []string, last string) string {
	const most = 4
	if len(names) > most {
		return fmt.Sprintf("%s %s %d more", strings.Join(names[:most-1], ", "), last, len(names)-most+1)
	}
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:len(names)-1], ", ") + " " + last + " " + names[len(names)-1]
}

// formatMessage converts a message to HTML: backquoted commands become code, and times become <time> elements.
func formatMessage(text string) template.HTML {
	var b strings.Builder
	parts := strings.Split(text, "`")
	for i, p := range parts {
		if p = textfmt.Text(p); i%2 == 1 && i < len(parts)-1 {
			b.WriteString("<code>" + template.HTMLEscapeString(p) + "</code>")
		} else {
			b.WriteString(strings.Repeat("`", i%2) + string(markUpTimes(p, time.Local))) // an unmatched backquote is literal
		}
	}
	return template.HTML(b.String())
}

// A name longer than maxUncutName characters may be truncated to fit. Its last nameSuffixLen characters stay, because
// names differ most at the end.
const maxUncutName, nameSuffixLen = 12, 4

// formatName formats a standalone name of a guest, member or user, as in a table. It never wraps.
func formatName(name string) template.HTML {
	all := []rune(textfmt.Text(name))
	text := func(part []rune) string { return template.HTMLEscapeString(string(part)) }
	if len(all) <= maxUncutName && !slices.Contains(all, '-') {
		return template.HTML(text(all))
	}
	if len(all) <= maxUncutName {
		return template.HTML(`<span class="name">` + text(all) + `</span>`)
	}
	end := len(all) - nameSuffixLen
	return template.HTML(fmt.Sprintf(`<span class="name" title="%s"><span>%s</span>%s</span>`, text(all), text(all[:end]), text(all[end:])))
}

// state formats text with the shape and colour of its tone.
func state(t tone, text string) template.HTML {
	return template.HTML(fmt.Sprintf(`<span class="s %s"><i aria-hidden="true">%s</i>%s</span>`, t, t.shape(), formatMessage(text)))
}

// sentenceOpeners are first words that are known not to be names. API messages begin in lower case, because they also
// appear within sentences.
var sentenceOpeners = strings.Fields(`alerts the its this their no too without whether while only all each guest guests host hosts disk disks replica network memory
	keep replace run start set mend wait bring add plug put make stop look switch check free move give upgrade renew confirm repair ask
	acknowledge add automatic backup backups cannot choose configure connect correct create delete disable enable enter failover find fix increase install
	invalid not nothing permission quorum reconnect reduce release remove replication restart restore retry review select specify unknown update use verify`)

// capital capitalizes a text, unless its first word may be a name.
func capital(text string, names ...string) string {
	if first, _, _ := strings.Cut(text, " "); !slices.Contains(sentenceOpeners, first) || slices.Contains(names, first) {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

// errorSentence formats an error as a sentence.
func errorSentence(e *console.Error, names ...string) string {
	return strings.TrimSuffix(capital(e.Message, names...), ".") + "."
}

// person strips the event log's "user:" prefix from an actor.
func person(by string) string { return strings.TrimPrefix(by, "user:") }

var templateFuncs = template.FuncMap{
	"person":  person,
	"qr":      qrCode,
	"shelve":  groupOffers,
	"label":   choiceLabel,
	"name":    formatName,
	"capital": capital,
	"waits": func(a raftstate.Assignment) []string {
		return a.AfterHotplug().PendingChanges(func(bytes uint64) string { return size(bytes) })
	},
	"plugs": func(a raftstate.Assignment) []string {
		return a.PendingHotplugs(func(bytes uint64) string { return size(bytes) })
	},
	"state":  state,
	"utc":    evidence.When,
	"toneOf": toneOf, "toneOfAlarm": toneOfAlarm, "span": func(seconds any) string { return span(number(seconds)) }, "who": slareport.Who, "uptime": slareport.Uptime, "size": size, "when": formatTime, "count": count, "and": and, "commanded": formatMessage,
	"shape": tone.shape, "plain": textfmt.Text, "lines": lines, "path": url.PathEscape,
	"full": func(f console.FileSystem) int {
		return int(100 - 100*min(f.FreeBytes, f.TotalBytes)/max(f.TotalBytes, 1))
	},
	"json": func(v any) (string, error) { b, err := json.Marshal(v); return string(b), err },
	"share": func(part, whole any) int {
		if number(whole) == 0 {
			return 0
		}
		return int(100*number(part)/number(whole) + 0.5)
	},
}

// lines sanitizes each line of a text.
func lines(text string) string {
	all := strings.Split(text, "\n")
	for i, l := range all {
		all[i] = textfmt.Text(l)
	}
	return strings.Join(all, "\n")
}

// and joins names with "and".
func and(names []string) string { return joinNames(names, "and") }

// pageTemplates returns each page's templates, combined with the common ones, by page name. They are parsed lazily:
// guest processes run the same binary, where they would dominate each garbage collection and take time from the guest.
var pageTemplates = sync.OnceValue(parseTemplates)

func parseTemplates() map[string]*template.Template {
	common := template.Must(template.New("").Funcs(templateFuncs).ParseFS(templates, "templates/common/*.html"))
	files, err := fs.Glob(templates, "templates/*.html")
	if err != nil {
		panic(err)
	}
	all := map[string]*template.Template{}
	for _, f := range files {
		all[strings.TrimSuffix(path.Base(f), ".html")] = template.Must(template.Must(common.Clone()).ParseFS(templates, f))
	}
	return all
}
