package web

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/health"
	evaluation "github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/server/api"
)

const (
	guestsShown   = 25 // in the overview; those at risk come first
	guestsPerPage = 100
	alarmsShown   = 6
)

// row is a guest in a table.
type row struct {
	guest
	Ready                bool
	Tone                 tone
	Why                  string
	Percent, SecondsLeft float64
	Known                bool // the coverage fields are set
	Unprotected, Max     float64
	CPU                  float64 // percent; negative: unknown
	DiskUsed             uint64
	DiskKnown            bool
	Tick                 bool // it has a checkbox for bulk operations
}

// Risk reports whether the guest needs attention.
func (r row) Risk() bool { return r.Tone == toneCritical || r.Tone == toneWarning }

// rows returns all guests, those that need attention first.
func (v *pageRequest) rows() ([]row, error) {
	st, err := v.status()
	if err != nil {
		return nil, err
	}
	ready, err := v.readiness()
	if err != nil {
		return nil, err
	}
	by := make(map[string]*readyGuest, len(ready.Guests))
	for i := range ready.Guests {
		by[ready.Guests[i].Name] = &ready.Guests[i]
	}
	risk := map[string]bool{}
	for _, name := range ready.AtRisk {
		risk[name] = true
	}
	months := map[string]*console.Coverage{}
	if all, err := v.coverage(); err == nil { // optional
		for i := range all {
			months[all[i].Guest] = &all[i]
		}
	}
	rows := make([]row, 0, len(st.Guests))
	for _, g := range st.Guests {
		r := row{guest: g}
		if a := by[g.Name]; a != nil {
			r.Ready, r.Percent, r.SecondsLeft = a.Ready || a.Restarts, a.Percent, a.SecondsLeft
			if a.Restarts {
				r.Why = g.Detail
			} else if !a.Ready && !health.IsInactive(g.State) {
				r.Why = a.Sentence
				if len(a.Reasons) > 0 {
					r.Why = capital(a.Reasons[0].Text, a.Reasons[0].Host)
				}
			}
		}
		switch r.Tone = toneOf(g.State, g.Reasons, r.Ready); {
		case !risk[g.Name] && !r.Ready: // it is stopping, or is a trial
			r.Tone = toneNeutral
		case risk[g.Name] && r.Ready: // it also depends on its other host
			r.Tone = toneWarning
		}
		if m := months[g.Name]; m != nil {
			r.Known, r.Unprotected, r.Max = true, float64(m.UnprotectedSeconds+m.DownSeconds), float64(m.MaxSeconds)
		}
		rows = append(rows, r)
	}
	slices.SortStableFunc(rows, func(a, b row) int {
		return cmp.Or(cmp.Compare(weight(a.Tone), weight(b.Tone)), strings.Compare(a.Name, b.Name))
	})
	return rows, nil
}

func weight(t tone) int {
	return slices.Index([]tone{toneCritical, toneWarning, toneOK, toneNeutral}, t)
}

// machine is a member in the overview.
type machine struct {
	member
	Tone              tone
	State, Sentence   string
	Used, Total, Free uint64
}

// Responds reports whether the member is reachable.
func (m machine) Responds() bool { return m.member.State == "alive" }

// machines returns all members, with the effect of losing each.
func (v *pageRequest) machines() ([]machine, error) {
	st, err := v.status()
	if err != nil {
		return nil, err
	}
	ready, err := v.readiness()
	if err != nil {
		return nil, err
	}
	sentences, keep := map[string]string{}, map[string]bool{}
	for _, l := range ready.Losses {
		sentences[l.Member] = l.Sentence
	}
	for _, h := range ready.Hosts {
		sentences[h.Name], keep[h.Name] = h.Sentence, !h.MayEnd
	}
	active, err := v.alarms()
	if err != nil {
		return nil, err
	}
	urgent := slices.DeleteFunc(alarms.ByCause(active), func(g alarms.Group) bool { return g.Severity != alarms.Critical })
	var all []machine
	for _, m := range st.Members {
		o := machine{member: m, Tone: toneOK, State: m.Role, Sentence: sentences[m.Name]}
		if w := m.Window; w != nil && !w.Missed {
			o.Sentence += " Maintenance is scheduled " + w.Span() + "."
		}
		switch {
		case !o.Responds():
			o.Tone, o.State = toneWarning, m.Role+", not responding"
		case keep[m.Name]:
			o.Tone, o.State = toneWarning, m.Role+", do not power off"
		}
		if m.Maintenance != nil {
			o.Tone, o.State = toneWarning, o.State+", in maintenance"
		}
		if slices.ContainsFunc(urgent, func(a alarms.Group) bool { return a.Host == m.Name && a.Guest == "" }) {
			o.Tone = toneCritical
		}
		for _, f := range m.FileSystems {
			if f.TotalBytes > 0 && (o.Total == 0 || float64(f.FreeBytes)/float64(f.TotalBytes) < float64(o.Free)/float64(o.Total)) { // the fullest
				o.Total, o.Free, o.Used = f.TotalBytes, f.FreeBytes, f.TotalBytes-min(f.FreeBytes, f.TotalBytes)
			}
		}
		all = append(all, o)
	}
	return all, nil
}

// notice is an alarm prepared for display.
type notice struct {
	alarm
	May        bool // the user may acknowledge it
	ManualPage string
	Each       []notice // the alarms merged into this one; see fold
}

func (v *pageRequest) notices() ([]notice, error) {
	all, err := v.alarms()
	if err != nil {
		return nil, err
	}
	out := make([]notice, len(all))
	for i, a := range all {
		out[i] = notice{alarm: a, May: v.who.can(api.AcknowledgeAlarm), ManualPage: manualPage(a.Manual)}
	}
	slices.SortStableFunc(out, func(a, b notice) int { return b2i(a.Acknowledged != nil) - b2i(b.Acknowledged != nil) })
	return out, nil
}

func b2i(b bool) int {
	if b {
		return 1
	}
	return 0
}

// verdict returns a view headed by the cluster's readiness summary.
func (v *pageRequest) verdict() (*view, error) {
	st, err := v.status()
	if err != nil {
		return nil, err
	}
	if st.Apart != "" {
		return &view{Heading: "This member is not part of its cluster", Lead: st.Apart, Tone: toneCritical}, nil
	}
	ready, err := v.readiness()
	if err != nil {
		return nil, err
	}
	o := &view{Heading: strings.TrimSuffix(ready.Sentence, "."), Tone: toneWarning, Lead: failureTolerance(ready, st)}
	if ready.Safe {
		o.Tone = toneOK
		if all, _ := v.alarms(); len(all) > 0 { // they change the colour
			o.Lead = strings.TrimSpace(o.Lead + " " + count(len(all), "alarm is", "alarms are") + " active.")
		}
	} else if slices.ContainsFunc(st.Guests, func(g guest) bool { return toneOf(g.State, g.Reasons, false) == toneCritical }) || !st.Quorum.Healthy {
		o.Tone = toneCritical
	}
	return o, nil
}

// failureTolerance describes which members may fail, and when the replicas will be synchronized.
func failureTolerance(c readiness, st status) string {
	var may, must []string
	for _, l := range c.Losses {
		if slices.ContainsFunc(st.Members, func(m member) bool { return m.Name == l.Member && m.State != "alive" }) {
			continue // it has already failed
		}
		if l.Harmless && !slices.ContainsFunc(c.Hosts, func(h evaluation.Host) bool { return h.Name == l.Member && !h.MayEnd }) {
			may = append(may, l.Member)
		} else {
			must = append(must, l.Member)
		}
	}
	var sentences []string
	switch {
	case len(must) == 0 && (len(may) < 2 || !c.Safe): // a guest is down regardless of further failures
	case len(must) == 0:
		sentences = append(sentences, fmt.Sprintf("Any one of %s can fail.", joinNames(may, "and")))
	default:
		sentences = append(sentences, fmt.Sprintf("Do not power off %s.", joinNames(must, "and")))
		if len(may) > 0 {
			sentences = append(sentences, fmt.Sprintf("A failure of %s would not stop any guest.", joinNames(may, "or")))
		}
	}
	left := 0.0
	for _, g := range c.Guests {
		left = max(left, g.SecondsLeft)
	}
	if left > 0 {
		sentences = append(sentences, fmt.Sprintf("Replicas will be synchronized in about %s.", span(left)))
	}
	if !st.Quorum.Healthy {
		sentences = append(sentences, fmt.Sprintf("%d of %d voters are reachable; quorum requires %d.", st.Quorum.Reachable, st.Quorum.Voters, st.Quorum.Needed))
	}
	return strings.Join(sentences, " ")
}

func viewOverview(v *pageRequest) (*view, error) {
	o, err := v.verdict()
	if err != nil {
		return nil, err
	}
	rows, err := v.rows()
	if err != nil {
		return nil, err
	}
	machines, err := v.machines()
	if err != nil {
		return nil, err
	}
	notices, err := v.notices()
	if err != nil {
		return nil, err
	}
	st, err := v.status()
	if err != nil {
		return nil, err
	}
	more := ""
	if len(rows) > guestsShown {
		more = describeOmitted(rows[guestsShown:])
		rows = rows[:guestsShown]
	}
	shown, left := urgentFirst(fold(notices)), len(notices)
	shown = shown[:min(len(shown), alarmsShown)]
	for i := range shown {
		if shown[i].Each == nil {
			left--
		}
		shown[i].Each = nil // the alarms page lists them
	}
	incident, otherIncidents := v.leadWithIncident(o)
	o.Body = struct {
		Incident       *incidentCard
		OtherIncidents int
		Guests         []row
		More           string
		Alarms         []notice
		MoreAlarms     int
		Machines       []machine
		Forecast       *console.Forecast
		WithoutPlan    string
	}{incident, otherIncidents, rows, more, shown, left, machines, st.Forecast, textfmt.Some(st.WithoutBackupPlan, 8)}
	return o, nil
}

// describeOmitted summarizes the guests that don't fit on the page.
func describeOmitted(rows []row) string {
	if risk := len(slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return !r.Risk() })); risk > 0 {
		return fmt.Sprintf("%d more, %d of them unprotected", len(rows), risk)
	}
	if !slices.ContainsFunc(rows, func(r row) bool { return r.Tone == toneNeutral }) {
		return fmt.Sprintf("%d more, all %s", len(rows), protection(rows))
	}
	return fmt.Sprintf("%d more, %s or stopped", len(rows), protection(rows))
}

// protection names what the healthy guests among these have.
func protection(rows []row) string {
	states := slices.DeleteFunc([]string{health.Protected, health.Mirrored}, func(state string) bool {
		return !slices.ContainsFunc(rows, func(r row) bool { return r.State == state })
	})
	return cmp.Or(strings.Join(states, " or "), health.Protected)
}

func viewAlarms(v *pageRequest) (*view, error) {
	all, err := v.notices()
	if err != nil {
		return nil, err
	}
	open, urgent := 0, 0
	for _, a := range all {
		if a.Acknowledged == nil {
			open++
			urgent += b2i(a.Severity == "act")
		}
	}
	o := &view{Heading: "No active alarms", Tone: toneOK, Body: struct{ Alarms []notice }{fold(all)}}
	switch {
	case urgent > 0:
		o.Heading, o.Tone = count(urgent, "alarm needs immediate attention", "alarms need immediate attention"), toneCritical
	case open > 0:
		o.Heading, o.Tone = count(open, "alarm can wait until morning", "alarms can wait until morning"), toneWarning
	case len(all) > 0:
		o.Heading = "All alarms are acknowledged"
	}
	if len(all) > 0 {
		o.Lead = "An alarm clears automatically when its cause is resolved."
	}
	return o, nil
}
