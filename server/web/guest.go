package web

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/metrics/timeseries"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/server/api"
)

// timeline is the response to GET /api/v1/guests/{name}/timeline.
type timeline struct {
	Spans []struct {
		From    time.Time `json:"from"`
		To      time.Time `json:"to"`
		State   string    `json:"state"`
		Primary string    `json:"primary"`
		Replica string    `json:"replica"`
		Text    string    `json:"text"`
	} `json:"spans"`
	Marks []mark `json:"marks"`
}

type mark struct {
	At   time.Time `json:"at"`
	Kind string    `json:"kind"`
	Text string    `json:"text"`
}

// story is the response to GET /api/v1/guests/{name}/story.
type story struct {
	At        time.Time `json:"at"` // zero if no change is known
	Sentences []string  `json:"sentences"`
}

// guestBody is the data of a guest's page.
type guestBody struct {
	*console.Guest
	Tone             tone
	Ready            readyGuest
	Against          []health.Reason
	Do, Settings     []offer
	Alarms           []notice
	Day              []stretch
	DayFrom, DayTo   time.Time
	Marks            []mark
	Story            string // of the last change
	Plots            []plot
	Load             loadNow
	Rate, Latency    string
	Behind           string
	Console          string
	MayUseConsole    bool // the user may use its console and screen
	Screen           bool // it has one
	Silent           bool // it runs, and has written nothing to its serial console
	SyncDone, SyncOf uint64
	RestorePoints    pointList
	Holds            holdList
}

// Down reports whether no host runs the guest. Primary is then where it last ran.
func (b *guestBody) Down() bool { return health.IsDown(b.State) }

// Band draws the last day's states as one bar.
func (b *guestBody) Band() any { return band(b.Day, b.DayFrom, b.DayTo) }

const (
	marksShown   = 50
	consoleShown = 1500 // bytes
)

// loadGuest loads what all tabs need.
func loadGuest(v *pageRequest, tab guestTab) (*guestBody, error) {
	name := v.PathValue("name")
	at := "/guests/" + url.PathEscape(name)
	g, err := cachedGet[*console.Guest](v, at)
	if err != nil {
		return nil, err
	}
	b := &guestBody{Guest: g, Do: tab.offers(guestActions.offered(g, v.who, false)), Settings: tab.offers(guestActions.offered(g, v.who, true))}
	ready, err := v.readiness()
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(ready.Guests, func(r readyGuest) bool { return r.Name == name }); i >= 0 {
		b.Ready = ready.Guests[i]
	}
	b.Against = b.Ready.Reasons
	if len(b.Against) == 0 {
		b.Against = g.Reasons
	}
	b.Tone = toneOf(g.State, g.Reasons, b.Ready.Ready || b.Ready.Restarts && !g.Assignment.Degraded())
	all, err := v.notices()
	if err != nil {
		return nil, err
	}
	b.Alarms = slices.DeleteFunc(all, func(a notice) bool {
		silent := a.Code == alarms.VoterSilent || a.Code == alarms.StandbySilent
		return a.Guest != name && !(silent && slices.Contains(g.Spec.Hosts, a.Host))
	})
	return b, nil
}

// summary adds what only the summary tab shows.
func (b *guestBody) summary(v *pageRequest, at string) {
	g := b.Guest
	b.addHistory(v, at)
	b.Load = v.guestLoadNow(g)
	for _, p := range g.Processes {
		if p.Status != nil && p.Status.Role == ipc.RolePrimary && p.Status.SyncTotal > p.Status.SyncDone {
			b.SyncDone, b.SyncOf = p.Status.SyncDone, p.Status.SyncTotal
		}
	}
	if v.who.can(api.TypeOnConsole) {
		b.MayUseConsole, b.Screen = true, g.Spec.Screen
		log, err := cachedOptional[consoleText](v, at+"/console?bytes="+fmt.Sprint(consoleShown)) // optional
		b.Console = strings.TrimSpace(plainConsoleText(log.Text))
		b.Silent = err == nil && b.Console == "" && runs(g)
	}
}

// statePhrase describes a guest's state as the predicate of a sentence.
func statePhrase(state string, ready bool) string {
	switch {
	case ready:
		return "is protected"
	case state == health.Solo:
		return "is running unprotected"
	case state == health.Syncing:
		return "is running, and its replica is synchronizing"
	case state == health.Deciding:
		return "is waiting for a cluster decision"
	case state == health.Switching:
		return "is switching over"
	case state == health.Unknown:
		return "is in an unknown state"
	}
	return "is " + state
}

func (b *guestBody) lead() string {
	if b.Ready.Restarts && b.Detail != "" {
		return capital(b.Detail, b.Primary, b.Replica) // it includes the sentence
	}
	if b.State == health.Stopped && b.Detail == "" {
		return "" // the heading says it all
	}
	text := b.Ready.Sentence
	if b.Detail != "" && !b.Ready.Ready {
		text += " " + capital(b.Detail, b.Primary, b.Replica)
	}
	return strings.TrimSpace(text)
}

// addHistory adds the guest's timeline, story and plots, omitting what is unavailable.
func (b *guestBody) addHistory(v *pageRequest, at string) {
	now := time.Now()
	if day, err := cachedHistory[timeline](v, at+"/timeline?hours=24"); err == nil && len(day.Spans) > 0 {
		for _, s := range day.Spans {
			where := ""
			if s.Primary != "" {
				where = " on " + s.Primary
			}
			text := s.State + where
			if s.Text != "" {
				text += ": " + s.Text
			}
			b.Day = append(b.Day, stretch{s.From, s.To, toneOfSpan(s.State), text})
		}
		b.DayTo = day.Spans[len(day.Spans)-1].To
		b.DayFrom = b.DayTo.Add(-24 * time.Hour)
		b.Marks = slices.Clone(day.Marks[max(0, len(day.Marks)-marksShown):])
		slices.Reverse(b.Marks)
	}
	if v.who.Role != string(auth.Viewer) { // viewers may not read the event log
		if last, err := cachedHistory[story](v, at+"/story"); err == nil && !last.At.IsZero() {
			b.Story = strings.Join(last.Sentences, " ")
		}
	}
	s, err := cachedHistory[console.Series](v, at+"/series?minutes=60")
	if err != nil || s.StepSeconds <= 0 {
		return
	}
	for _, d := range checkpointCharts {
		values := s.Values[d.curves[0].line.String()]
		if !slices.ContainsFunc(values, func(f *float64) bool { return f != nil }) {
			continue
		}
		p := plot{Title: d.title, Unit: d.unit, From: s.From, Step: time.Duration(s.StepSeconds) * time.Second, Values: values, Shaded: b.Day}
		b.Plots = append(b.Plots, p)
		if p.From.Add(p.Step * time.Duration(len(values)+3)).Before(now) {
			continue // the series is no longer current
		}
		switch d.curves[0].line {
		case timeseries.Stream:
			b.Rate = p.Now()
		case timeseries.Latency:
			b.Latency = p.Now()
		}
	}
}

func toneOfSpan(state string) tone {
	switch state {
	case "protected", "mirrored":
		return toneOK
	case "down":
		return toneCritical
	case "unprotected":
		return toneWarning
	}
	return toneNeutral
}

// escapes matches terminal escape sequences.
var escapes = regexp.MustCompile(`\x1b(\[[0-9;?<=>]*[ -/]*[@-~]|\][^\x07\x1b]*(\x07|\x1b\\)|[()][0-9A-Z]|[=>78MDEHc])`)

// plainConsoleText strips escape sequences from console output, and keeps only the text after each line's last carriage
// return.
func plainConsoleText(text string) string {
	lines := strings.Split(escapes.ReplaceAllString(text, ""), "\n")
	for i, l := range lines {
		l = strings.TrimRight(l, "\r")
		lines[i] = textfmt.Text(strings.ReplaceAll(l[strings.LastIndexByte(l, '\r')+1:], "\t", "    "))
	}
	return strings.Join(lines, "\n")
}
