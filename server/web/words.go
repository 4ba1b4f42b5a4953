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

// tone says how much something wants to be looked at. A shape and a colour repeat it.
type tone string

const (
	well    tone = "ok"
	careful tone = "warn"
	act     tone = "bad"
	quiet   tone = "soft"
)

func (t tone) shape() string {
	switch t {
	case well:
		return "✓"
	case careful:
		return "◆"
	case act:
		return "▲"
	}
	return "○"
}

// toneOf is how a guest's state is to be taken.
func toneOf(state string, against []reason, ready bool) tone {
	switch {
	case ready:
		return well
	case health.Rests(state) || state == health.Stopping:
		return quiet
	case health.IsOutage(state), state == health.Starting && len(against) > 0: // nobody runs it, and somebody has to see to that
		return act
	}
	return careful
}

func toneOfAlarm(severity alarms.Severity) tone {
	if severity == "act" {
		return act
	}
	return careful
}

// span tells a duration in the one unit that matters, or two.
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

// size tells a number of bytes as people do.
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

// count is a number of things. many is their word where there is not one.
func count(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// listed are names in a sentence, not more than a reader takes in.
func listed(names []string, last string) string {
	const most = 4
	if len(names) > most {
		return fmt.Sprintf("%s %s %d more", strings.Join(names[:most-1], ", "), last, len(names)-most+1)
	}
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:len(names)-1], ", ") + " " + last + " " + names[len(names)-1]
}

// commanded is a sentence in which commands, which stand in backquotes, look like some, and moments are told as all others.
func commanded(text string) template.HTML {
	var b strings.Builder
	parts := strings.Split(text, "`")
	for i, p := range parts {
		if p = textfmt.Text(p); i%2 == 1 && i < len(parts)-1 {
			b.WriteString("<code>" + template.HTMLEscapeString(p) + "</code>")
		} else {
			b.WriteString(strings.Repeat("`", i%2) + string(timed(p, time.Local))) // one that nothing closes is text
		}
	}
	return template.HTML(b.String())
}

// A name of more than wholeName characters may be cut where there is no room. Its last nameEnd stay: names differ most at their end.
const wholeName, nameEnd = 12, 4

// cutName is the name of a guest, a machine or a user where it stands alone, as in a table. It is never broken into lines.
func cutName(name string) template.HTML {
	all := []rune(textfmt.Text(name))
	text := func(part []rune) string { return template.HTMLEscapeString(string(part)) }
	if len(all) <= wholeName && !slices.Contains(all, '-') {
		return template.HTML(text(all))
	}
	if len(all) <= wholeName {
		return template.HTML(`<span class="name">` + text(all) + `</span>`)
	}
	end := len(all) - nameEnd
	return template.HTML(fmt.Sprintf(`<span class="name" title="%s"><span>%s</span>%s</span>`, text(all), text(all[:end]), text(all[end:])))
}

// state is a word, or a sentence, with the shape and the colour that repeat it.
func state(t tone, text string) template.HTML {
	return template.HTML(fmt.Sprintf(`<span class="s %s"><i aria-hidden="true">%s</i>%s</span>`, t, t.shape(), commanded(text)))
}

// openers are words that are no names. Messages of the API begin in lower case, because they also stand within sentences.
var openers = strings.Fields(`alerts the its this their no too without whether while only all each guest guests host hosts disk disks replica network memory
	keep replace run start set mend wait bring add plug put make stop look switch check free move give upgrade renew confirm repair ask
	acknowledge add automatic backup backups cannot choose configure connect correct create delete disable enable enter failover find fix increase install
	invalid not nothing permission quorum reconnect reduce release remove replication restart restore retry review select specify unknown update use verify`)

// capital begins a text as a sentence does, unless it begins with what may be a name.
func capital(text string, names ...string) string {
	if first, _, _ := strings.Cut(text, " "); !slices.Contains(openers, first) || slices.Contains(names, first) {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

// complaint is what an error says, as a sentence of its own.
func complaint(e *console.Error, names ...string) string {
	return strings.TrimSuffix(capital(e.Message, names...), ".") + "."
}

// person is who has given an order, as people call him. The event log has users as "user:jane".
func person(by string) string { return strings.TrimPrefix(by, "user:") }

var words = template.FuncMap{
	"person":  person,
	"shelve":  shelve,
	"label":   choiceLabel,
	"name":    cutName,
	"capital": capital,
	"waits": func(a raftstate.Assignment) []string {
		return a.Plugged().Waits(func(bytes uint64) string { return size(bytes) })
	},
	"plugs": func(a raftstate.Assignment) []string {
		return a.Plugs(func(bytes uint64) string { return size(bytes) })
	},
	"state":  state,
	"utc":    evidence.When,
	"toneOf": toneOf, "toneOfAlarm": toneOfAlarm, "span": func(seconds any) string { return span(number(seconds)) }, "who": slareport.Who, "size": size, "when": when, "count": count, "and": and, "commanded": commanded,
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

// lines is a text of several lines, each of them plain.
func lines(text string) string {
	all := strings.Split(text, "\n")
	for i, l := range all {
		all[i] = textfmt.Text(l)
	}
	return strings.Join(all, "\n")
}

// and is the list of names in a sentence.
func and(names []string) string { return listed(names, "and") }

// pageTemplates are a page's own templates in the common frame, by the page's name. They are parsed where there are pages. Guests' processes
// run the same program: there they would be most of what each garbage collection looks at, and that takes time from the guest.
var pageTemplates = sync.OnceValue(parseTemplates)

func parseTemplates() map[string]*template.Template {
	common := template.Must(template.New("").Funcs(words).ParseFS(templates, "templates/common/*.html"))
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
