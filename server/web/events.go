package web

import (
	"bytes"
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
	"github.com/pollux-ha/pollux/audit/eventtext"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfile"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/server/api"
)

const (
	eventsPerPage = 100
	// factBytes truncates long values, such as a CPU's feature list.
	factBytes = 400
)

// line is an event prepared for display.
type line struct {
	console.Event
	Facts []fact // all its details, shown on a click
}

type fact struct{ Name, Text string }

func lineOf(e console.Event) line {
	l := line{Event: e}
	add := func(name, text string, is bool) {
		if is {
			l.Facts = append(l.Facts, fact{name, text})
		}
	}
	add("number", fmt.Sprintf("%d in the log of %s", e.Seq, e.Host), e.Seq != 0)
	add("term", fmt.Sprint(e.Term), e.Term != 0)
	add("actor", e.Actor, e.Actor != "")
	for _, k := range slices.Sorted(maps.Keys(e.Detail)) {
		text := textfmt.Value(e.Detail[k])
		add(k, textfmt.Short(text, factBytes), text != "" && e.Detail[k] != nil)
	}
	return l
}

// Order returns the ID of the event's operation, or "" if it has none.
func (l line) Order() string {
	id, _ := l.Detail["order_id"].(string)
	return id
}

// historyParams converts the form's values to API parameters. The form's times are the reader's local time: in the zone
// named tz, which handles daylight saving time, or else zone minutes behind UTC.
func historyParams(q url.Values) (url.Values, error) {
	out := url.Values{}
	for _, name := range []string{"guest", "actor", "kind", "member", "about", "order", "since_review", "before"} {
		if t := strings.TrimSpace(q.Get(name)); t != "" {
			out.Set(name, t)
		}
	}
	behind, _ := strconv.Atoi(q.Get("zone"))
	zone, err := time.LoadLocation(q.Get("tz"))
	if err != nil || q.Get("tz") == "" {
		zone = time.FixedZone("", -60*behind)
	}
	for _, name := range []string{"since", "until"} {
		t := q.Get(name)
		if t == "" {
			continue
		}
		at, err := time.ParseInLocation("2006-01-02T15:04", t, zone)
		if err != nil {
			return nil, console.Errorf(console.CodeInvalid, "invalid time %q: use the format 2026-12-03T02:28", t)
		}
		out.Set(name, at.UTC().Format(time.RFC3339))
	}
	return out, nil
}

// rawResponse captures an API response without decoding it.
type rawResponse struct{ text []byte }

func (a *rawResponse) Write(b []byte) (int, error) {
	a.text = append(a.text, b...)
	return len(b), nil
}

// eventList is one page of events, the newest first.
type eventList struct {
	Title string
	Lines []line
	Older string // URL of the next page; empty if there is none
	end   *console.HistoryEnd
}

// events returns the newest events that a form selects.
func (v *pageRequest) events(form url.Values) (*eventList, error) {
	return v.newest(form, eventsPerPage)
}

func (v *pageRequest) newest(form url.Values, limit int) (*eventList, error) {
	ask, err := historyParams(form)
	if err != nil {
		return nil, err
	}
	ask.Set("limit", strconv.Itoa(limit))
	answer, err := cachedGet[rawResponse](v, "/history?"+ask.Encode())
	if err != nil {
		return nil, err
	}
	l := &eventList{}
	var damaged []line
	l.end, err = console.ReadHistory(bytes.NewReader(answer.text), func(text []byte) error {
		var e console.Event
		err := json.Unmarshal(text, &e)
		l.Lines = append(l.Lines, lineOf(e))
		return err
	}, func(what string) {
		damaged = append(damaged, line{Event: console.Event{Kind: string(eventtext.Damaged), Detail: map[string]any{"reason": what}}})
	})
	if err != nil {
		return nil, err
	}
	l.Lines = append(l.Lines, damaged...)
	slices.Reverse(l.Lines)
	if l.end.Older {
		next := maps.Clone(form)
		next.Set("before", l.end.First().String())
		l.Older = "/events?" + next.Encode()
	}
	return l, nil
}

// eventsPage is the body of the page.
type eventsPage struct {
	Lists   []*eventList
	Gaps    []string
	Kinds   []audit.Kind
	Topics  []eventtext.Topic
	Members []member
	Q       map[string]string
	// Since and Until are the bounds of the selection. The script shows them in the reader's zone.
	Since, Until time.Time
	Export       string
	Review       *console.Review
	// Through is how far the page shows all events since the last review, for the form that records the next one. If
	// empty, there is no such form.
	Through string
}

func viewEvents(v *pageRequest) (*view, error) {
	q := v.URL.Query()
	st, err := v.status()
	if err != nil {
		return nil, err
	}
	export := maps.Clone(q)
	export.Del("before")
	p := eventsPage{Kinds: slices.Sorted(slices.Values(audit.Kinds())), Topics: eventtext.Topics(), Members: st.Members, Q: map[string]string{}, Export: "?" + export.Encode()}
	for _, name := range []string{"guest", "actor", "kind", "member", "about", "since_review"} {
		p.Q[name] = q.Get(name)
	}
	ask, err := historyParams(q)
	if err != nil {
		return nil, err
	}
	p.Since, _ = time.Parse(time.RFC3339, ask.Get("since")) // zero: no bound
	p.Until, _ = time.Parse(time.RFC3339, ask.Get("until"))
	o := &view{Heading: "Event log", Lead: "Events from all members, newest first."}
	if q.Get("since_review") != "" && q.Get("about") == "" {
		o.Heading, o.Lead = "Events since the last review", "Exceptions are listed first."
		err = p.review(v, q)
	} else {
		var l *eventList
		l, err = v.events(q)
		p.Lists = []*eventList{l}
	}
	if err != nil {
		return nil, err
	}
	end := p.Lists[0].end
	if !slices.ContainsFunc(p.Lists, func(l *eventList) bool { return len(l.Lines) > 0 }) {
		o.Heading = "No matching events on any member"
		if text := strings.Join(end.Warnings, ". "); text != "" {
			o.Lead = strings.ToUpper(text[:1]) + text[1:] + "."
		}
	}
	if p.Gaps, p.Review = end.Gaps(), end.Review; len(p.Gaps) > 0 {
		o.Heading, o.Tone = "Event log (incomplete)", toneWarning
	}
	o.Body = p
	return o, nil
}

// review lists the exceptions, and then the other events.
func (p *eventsPage) review(v *pageRequest, q url.Values) error {
	for _, part := range []struct{ topic, title string }{{eventtext.Exceptions, "Exceptions"}, {eventtext.Routine, "Other events"}} {
		form := maps.Clone(q)
		form.Set("about", part.topic)
		l, err := v.events(form)
		if err != nil {
			return err
		}
		l.Title, p.Lists = part.title, append(p.Lists, l)
	}
	through, rest := p.Lists[0].end.Through(), p.Lists[1].end.Through()
	for log, n := range through {
		if through[log] = min(n, rest[log]); through[log] == 0 {
			delete(through, log)
		}
	}
	if ask, _ := historyParams(q); len(ask) == 1 && v.who.can(api.RecordReview) { // a filtered list is not a complete review
		p.Through = through.String()
	}
	return nil
}

// submitReview records that the user has read the events that the page showed.
func submitReview(v *pageRequest, q url.Values) (string, *view, error) {
	through, err := console.ParsePlaces(q.Get("through"))
	if err != nil {
		return "", nil, err
	}
	r := console.ReviewRequest{Through: through, Note: q.Get("note")}
	switch days, err := strconv.ParseUint(q.Get("days"), 10, 16); {
	case q.Get("days") == "":
	case err != nil:
		return "", nil, wrongField("days", console.CodeInvalid, "%q is not a number of days. Nothing was recorded.", q.Get("days"))
	case days == 0:
		r.NextSeconds = -1
	default:
		r.NextSeconds = int64(days) * int64(24*time.Hour/time.Second)
	}
	return "/events?since_review=1", nil, v.run(api.RecordReview.Request("", r), nil)
}

// export downloads all selected events, as CSV or as raw log lines.
func (w *Web) export(rw http.ResponseWriter, r *http.Request) {
	v, err := w.newPageRequest(r)
	var ask url.Values
	if err == nil {
		ask, err = historyParams(r.URL.Query())
	}
	if err != nil {
		w.fail(rw, r, err)
		return
	}
	name, kind := "events.csv", "text/csv; charset=utf-8"
	prefix := ""
	if len(ask) > 0 {
		prefix = "selected-"
	}
	out := &lazyWriter{to: rw, begin: func() {
		rw.Header().Set("Content-Type", kind)
		rw.Header().Set("Content-Disposition", "attachment; filename="+prefix+name)
	}}
	var to io.Writer = &csvWriter{to: out}
	if r.PathValue("file") != name {
		name, kind, to = "events.jsonl", "application/x-ndjson", out
	}
	ask.Set("export", "1")
	if err := w.api.Ask(v.Request, http.MethodGet, "/api/v1/history?"+ask.Encode(), nil, to); err != nil {
		if !out.begun {
			w.fail(rw, r, err)
			return
		}
		panic(http.ErrAbortHandler) // the browser notices that the file is not complete
	}
}

// lazyWriter calls begin before the first write, so that an error page can still be sent until then.
type lazyWriter struct {
	to    io.Writer
	begin func()
	begun bool
}

func (l *lazyWriter) Write(b []byte) (int, error) {
	if !l.begun {
		l.begun = true
		l.begin()
	}
	return l.to.Write(b)
}

// csvWriter converts event log lines to CSV.
type csvWriter struct {
	to    io.Writer
	rest  []byte
	begun bool
}

func (t *csvWriter) Write(b []byte) (int, error) {
	t.rest = append(t.rest, b...)
	var out bytes.Buffer
	if !t.begun {
		t.begun = true
		out.WriteString(textfile.BOM + console.EventCSVHead() + "\r\n")
	}
	for {
		line, rest, whole := bytes.Cut(t.rest, []byte("\n"))
		if !whole {
			break
		}
		t.rest = rest
		var e console.Event
		var other struct {
			Damaged string              `json:"damaged"`
			Error   *console.Error      `json:"error"`
			End     *console.HistoryEnd `json:"end"`
		}
		switch {
		case json.Unmarshal(line, &other) == nil && other.Error != nil:
			return 0, other.Error
		case other.End != nil:
			for _, gap := range other.End.Gaps() {
				out.WriteString(textfmt.CSV("", "", "", "missing", "", "", "", gap) + "\r\n")
			}
		case other.Damaged != "":
			out.WriteString(textfmt.CSV("", "", "", "damaged", "", "", "", other.Damaged) + "\r\n")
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
