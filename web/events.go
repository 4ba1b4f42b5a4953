package web

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/plain"
)

const eventsPerPage = 100

// kinds are those of events that people look for, by what they are about.
var kinds = []string{
	string(audit.Takeover), string(audit.Switchover), string(audit.Protect), string(audit.GoSolo), string(audit.Surrender), string(audit.Fault), string(audit.Heal),
	string(audit.Fence), string(audit.GuestStart), string(audit.GuestStop), string(audit.GuestReset), string(audit.Operator), string(audit.Access),
	string(audit.Membership), string(audit.DaemonStart), string(audit.DaemonStop), string(audit.Qualification), string(audit.Drill),
}

// line is an event as people read it.
type line struct {
	console.Event
	Told string
}

// wanted makes the API's question of the form's. Times of the form are those of the reader's clock, zone minutes behind UTC.
func wanted(q url.Values) (url.Values, error) {
	out := url.Values{}
	for _, name := range []string{"guest", "actor", "kind", "before"} {
		if t := strings.TrimSpace(q.Get(name)); t != "" {
			out.Set(name, t)
		}
	}
	zone, _ := strconv.Atoi(q.Get("zone"))
	for _, name := range []string{"since", "until"} {
		t := q.Get(name)
		if t == "" {
			continue
		}
		at, err := time.Parse("2006-01-02T15:04", t)
		if err != nil {
			return nil, console.Errorf(console.CodeInvalid, "%q is no time like 2026-12-03T02:28", t)
		}
		out.Set(name, at.Add(time.Duration(zone)*time.Minute).Format(time.RFC3339))
	}
	return out, nil
}

func lookEvents(v *visit) (*view, error) {
	q := v.URL.Query()
	ask, err := wanted(q)
	if err != nil {
		return nil, err
	}
	ask.Set("limit", strconv.Itoa(eventsPerPage))
	found, err := shared[[]console.Event](v, "/events?"+ask.Encode())
	if err != nil {
		return nil, err
	}
	lines := make([]line, 0, len(found))
	for _, e := range slices.Backward(found) {
		lines = append(lines, line{e, tellEvent(&e)})
	}
	st, err := v.status()
	if err != nil {
		return nil, err
	}
	export := url.Values{}
	for name, values := range q {
		if name != "before" {
			export[name] = values
		}
	}
	older := ""
	numbered := slices.IndexFunc(found, func(e console.Event) bool { return e.Seq > 0 }) // lines that were changed are not
	if len(found) == eventsPerPage && numbered >= 0 && found[numbered].Seq > 1 {
		next := url.Values{}
		for name, values := range q {
			next[name] = values
		}
		next.Set("before", strconv.FormatUint(found[numbered].Seq, 10))
		older = "/events?" + next.Encode()
	}
	o := &view{Heading: fmt.Sprintf("What %s has seen", st.Host), Lead: "Every machine keeps an event log of its own. The newest events come first."}
	if len(found) == 0 {
		o.Heading = fmt.Sprintf("%s has seen nothing like that", st.Host)
		o.Lead = cmp.Or(v.unknown(ask), o.Lead)
	}
	o.Body = struct {
		Events              []line
		Kinds               []string
		Q                   map[string]string
		Older, Export, Host string
	}{lines, kinds, map[string]string{"guest": q.Get("guest"), "actor": q.Get("actor"), "kind": q.Get("kind"), "since": q.Get("since"), "until": q.Get("until")}, older, "?" + export.Encode(), st.Host}
	return o, nil
}

// unknown says what in a question about events nobody knows, as the last line of the API's answer does.
func (v *visit) unknown(ask url.Values) string {
	var answer bytes.Buffer
	if err := v.web.api.Ask(v.Request, http.MethodGet, "/api/v1/events/log?"+ask.Encode(), nil, &answer); err != nil {
		return ""
	}
	lines := bytes.Split(bytes.TrimSpace(answer.Bytes()), []byte("\n"))
	var last struct {
		End console.EventsEnd `json:"end"`
	}
	if json.Unmarshal(lines[len(lines)-1], &last) != nil || len(last.End.Warnings) == 0 {
		return ""
	}
	text := strings.Join(last.End.Warnings, ". ") + "."
	return strings.ToUpper(text[:1]) + text[1:]
}

// Sum is what an event stands for that sums up others, which are told late; nil: it is one by itself.
func (l line) Sum() *sum {
	n, counted := l.Detail["count"].(float64)
	at := func(name string) time.Time {
		text, _ := l.Detail[name].(string)
		t, _ := time.Parse(time.RFC3339Nano, text)
		return t
	}
	s := &sum{Count: int(n), First: at("first"), Last: at("last")}
	if !counted || s.First.IsZero() || s.Last.IsZero() {
		return nil
	}
	return s
}

type sum struct {
	Count       int
	First, Last time.Time
}

// sentences are details that are read as they stand: what happened, and why.
var sentences = []string{"what", "reason", "text", "error"}

// tellEvent is what an event has to say beside its kind. The log itself has all of it.
func tellEvent(e *console.Event) string {
	var said, rest []string
	for _, k := range sentences {
		if t, is := e.Detail[k].(string); is && t != "" {
			said = append(said, plain.Text(t))
		}
	}
	summed := line{Event: *e}.Sum() != nil
	for _, k := range slices.Sorted(maps.Keys(e.Detail)) {
		text, is := e.Detail[k].(string)
		if is && (text == "" || slices.Contains(sentences, k)) || summed && slices.Contains([]string{"count", "first", "last"}, k) {
			continue
		}
		rest = append(rest, plain.Text(k)+"="+plain.Text(shortened(plain.Value(e.Detail[k]))))
	}
	return strings.TrimSpace(strings.Join(said, ": ") + " " + strings.Join(rest, " "))
}

// shortened keeps the beginning of what nobody reads to its end, such as all that a processor can do.
func shortened(text string) string {
	const most = 80
	if runes := []rune(text); len(runes) > most {
		return string(runes[:most]) + "…"
	}
	return text
}

// export sends all events that are wanted, as a table for spreadsheets or as they stand in the log.
func (w *Web) export(rw http.ResponseWriter, r *http.Request) {
	v, err := w.visit(r)
	var ask url.Values
	if err == nil {
		ask, err = wanted(r.URL.Query())
	}
	if err != nil {
		w.fail(rw, r, err)
		return
	}
	name, kind := "events.csv", "text/csv; charset=utf-8"
	out := &late{to: rw, begin: func() {
		rw.Header().Set("Content-Type", kind)
		rw.Header().Set("Content-Disposition", "attachment; filename="+name)
	}}
	var to io.Writer = &table{to: out}
	if r.PathValue("file") != name {
		name, kind, to = "events.jsonl", "application/x-ndjson", out
	}
	if err := w.api.Ask(v.Request, http.MethodGet, "/api/v1/events/log?"+ask.Encode(), nil, to); err != nil {
		if !out.begun {
			w.fail(rw, r, err)
			return
		}
		panic(http.ErrAbortHandler) // the browser notices that the file is not complete
	}
}

// late begins an answer when there is some of it: until then it can still be another one.
type late struct {
	to    io.Writer
	begin func()
	begun bool
}

func (l *late) Write(b []byte) (int, error) {
	if !l.begun {
		l.begun = true
		l.begin()
	}
	return l.to.Write(b)
}

// table turns lines of the event log into those of a table.
type table struct {
	to    io.Writer
	rest  []byte
	begun bool
}

func (t *table) Write(b []byte) (int, error) {
	t.rest = append(t.rest, b...)
	var out bytes.Buffer
	if !t.begun {
		t.begun = true
		out.WriteString(console.EventCSVHead() + "\r\n")
	}
	for {
		line, rest, whole := bytes.Cut(t.rest, []byte("\n"))
		if !whole {
			break
		}
		t.rest = rest
		var e console.Event
		var other struct {
			Damaged string         `json:"damaged"`
			Error   *console.Error `json:"error"`
		}
		switch {
		case json.Unmarshal(line, &other) == nil && other.Error != nil:
			return 0, other.Error
		case other.Damaged != "":
			out.WriteString(plain.CSV("", "", "", "damaged", "", "", "", other.Damaged) + "\r\n")
		case json.Unmarshal(line, &e) == nil && e.Kind != "":
			out.WriteString(e.CSV() + "\r\n")
		}
	}
	t.rest = append([]byte{}, t.rest...)
	if _, err := t.to.Write(out.Bytes()); err != nil {
		return 0, err
	}
	return len(b), nil
}
