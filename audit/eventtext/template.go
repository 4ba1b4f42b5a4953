package eventtext

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	maxValueBytes = 200
	maxTextBytes  = 2000 // for {key:text}
)

// event adds rendering methods to audit.Event.
type event struct{ audit.Event }

// render expands a template. {guest}, {member}, {actor} and {term} are the event's own fields, where {member} is the
// log's owner. Any other {key} comes from its detail, and so does {.member}. A value is quoted if it could pass for
// more than one word, unless it is written as {key:text}. {key:host} is the host of a process, and {key:ms} a timeout.
// Text in [brackets] is omitted if one of its values is missing.
func (e *event) render(form string) string {
	var b strings.Builder
	for form != "" {
		always, rest, _ := strings.Cut(form, "[")
		optional, rest, _ := strings.Cut(rest, "]")
		text, _ := e.expand(always)
		b.WriteString(text)
		if text, whole := e.expand(optional); whole {
			b.WriteString(text)
		}
		form = rest
	}
	return b.String()
}

func (e *event) expand(form string) (text string, whole bool) {
	var b strings.Builder
	whole = true
	for form != "" {
		literal, rest, has := strings.Cut(form, "{")
		b.WriteString(literal)
		if !has {
			break
		}
		var place string
		place, form, _ = strings.Cut(rest, "}")
		key, how, _ := strings.Cut(place, ":")
		v := e.value(key)
		switch {
		case v == "":
			whole = false
			b.WriteString("?")
		case how == "ms":
			b.WriteString(timeout(v))
		case how == "text":
			if key == "what" || key == "state" {
				v = storedPhrases.Replace(v)
			}
			b.WriteString(textfmt.Short(strings.TrimRight(v, ". "), maxTextBytes))
		case how == "host":
			host, _, _ := strings.Cut(v, "/")
			b.WriteString(Word(host))
		default:
			b.WriteString(Word(textfmt.Short(v, maxValueBytes)))
		}
	}
	return b.String(), whole
}

// timeout formats a setting in milliseconds, where 0 selects the default.
func timeout(ms string) string {
	switch n, err := strconv.ParseUint(ms, 10, 32); {
	case err != nil:
		return Word(textfmt.Short(ms, maxValueBytes))
	case n == 0:
		return "the default"
	default:
		return (time.Duration(n) * time.Millisecond).String()
	}
}

// value returns the value of a template key, or "" if it is missing.
func (e *event) value(key string) string {
	switch key {
	case "guest":
		return cmp.Or(e.Guest, e.text("no_guest")) // the name given in a refused operation
	case "member":
		return e.Host
	case "actor":
		return strings.TrimPrefix(e.Actor, userPrefix)
	case "term":
		if e.Term == 0 {
			return ""
		}
		return strconv.FormatUint(e.Term, 10)
	}
	return e.text(strings.TrimPrefix(key, "."))
}

// text returns a member of the detail as text, or "" if it is missing. Lists are joined by commas.
func (e *event) text(key string) string {
	if v := e.Detail[key]; v != noProcess {
		return flatten(v)
	}
	return ""
}

// noProcess is how the log names an absent process.
const noProcess = "nobody"

func flatten(v any) string {
	var parts []string
	switch v := v.(type) {
	case nil:
	case []string:
		parts = v
	case []any:
		for _, item := range v {
			parts = append(parts, flatten(item))
		}
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			if text := flatten(v[key]); text != "" {
				parts = append(parts, key+" "+text)
			}
		}
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64)
	default:
		return fmt.Sprint(v)
	}
	return strings.Join(parts, ",")
}

func (e *event) has(key string) bool { return e.text(key) != "" }

// renderBy expands the template selected by a member of the detail, or else the one under "".
func (e *event) renderBy(key string, forms map[string]string) string {
	form, known := forms[e.text(key)]
	if !known {
		form = forms[""]
	}
	return e.render(form)
}

// Word quotes a text that could otherwise pass for more than one value, like the name `x, from 10.0.0.7`.
func Word(s string) string {
	if s = textfmt.Text(s); s == "" || strings.ContainsAny(s, "=\"") || strings.ContainsFunc(s, unicode.IsSpace) {
		return `"` + strings.ReplaceAll(s, `"`, `\"`) + `"`
	}
	return s
}
