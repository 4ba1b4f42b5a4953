package alarms

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// sortKey positions an alarm with its root cause.
type sortKey struct {
	Alarm
	cause *Alarm   // the root cause; the alarm itself if it has none
	worst Severity // among all alarms with that root cause
	depth int      // distance from the root cause
}

// Sort puts causes before their effects. Causes that are critical or have a critical effect come first, and then the
// oldest.
func Sort(all []Alarm) {
	there := make(map[string]*Alarm, len(all))
	places := make([]sortKey, len(all))
	for i, a := range all {
		places[i].Alarm = a
		there[a.ID] = &places[i].Alarm
	}
	worst := map[string]Severity{}
	for i := range places {
		p := &places[i]
		for p.cause = &p.Alarm; there[p.cause.Because] != nil && p.depth < len(all); p.depth++ {
			p.cause = there[p.cause.Because]
		}
		if w := worst[p.cause.ID]; w == "" || p.Severity.IsWorse(w) {
			worst[p.cause.ID] = p.Severity
		}
	}
	order := make([]*sortKey, len(all))
	for i := range places {
		cause := *places[i].cause
		places[i].cause, places[i].worst = &cause, worst[cause.ID]
		order[i] = &places[i]
	}
	slices.SortFunc(order, func(a, b *sortKey) int {
		return cmp.Or(cmp.Compare(a.worst, b.worst), compare(a.cause, b.cause), cmp.Compare(a.depth, b.depth), compare(&a.Alarm, &b.Alarm))
	})
	for i, p := range order {
		all[i] = p.Alarm
	}
}

// Cause returns the root cause of a among all, or a itself if none of them explains it.
func Cause(all []Alarm, a Alarm) Alarm {
	for range all { // bounded, in case of a cycle
		i := slices.IndexFunc(all, func(o Alarm) bool { return o.ID == a.Because })
		if i < 0 {
			break
		}
		a = all[i]
	}
	return a
}

func compare(a, b *Alarm) int {
	return cmp.Or(cmp.Compare(a.Severity, b.Severity), a.Since.Compare(b.Since), cmp.Compare(a.Code, b.Code), cmp.Compare(a.Guest, b.Guest), cmp.Compare(a.Host, b.Host), cmp.Compare(a.ID, b.ID))
}

const (
	// foldThreshold is the number of alarms with the same code and cause from which they are shown as one.
	foldThreshold = 4
	// maxNames is how many guests a folded alarm names.
	maxNames = 10
)

// foldedTexts holds the text of a folded alarm for each code that can be folded.
var foldedTexts = map[string]string{
	GuestNotProtected:  "%d guests are not protected as a result",
	GuestDown:          "%d guests are down as a result",
	GuestUnknown:       "the state of %d guests is unknown as a result",
	NICLost:            "%d guests have no network connection as a result",
	GuestWaitsForSpace: "%d guests are waiting for disk space as a result",
}

// transientText is the text for unprotected guests with no obstacle to protection. In a pool that is the normal result
// of losing a host.
const transientText = "%d guests are temporarily not protected"

// Fold replaces the alarms of many guests that share a cause with one, for display. all must be sorted by Sort. A
// folded alarm has no ID.
func Fold(all []Alarm) (lines []Alarm) {
	for _, same := range foldableSets(all) {
		lines = append(lines, summarize(same))
	}
	return lines
}

// foldableSets groups the alarms that are shown as one, at the position of the first. Every other alarm is a set of its
// own.
func foldableSets(all []Alarm) (sets [][]Alarm) {
	type kind struct{ code, because string }
	many := map[kind][]Alarm{}
	foldable := func(a *Alarm) bool {
		return a.Acknowledged == nil && (a.Because != "" && foldedTexts[a.Code] != "" || a.Code == GuestNotProtected && a.Severity == Warning)
	}
	for i := range all {
		if a := &all[i]; foldable(a) {
			k := kind{a.Code, a.Because}
			many[k] = append(many[k], *a)
		}
	}
	for i := range all {
		switch same := many[kind{all[i].Code, all[i].Because}]; {
		case !foldable(&all[i]) || len(same) < foldThreshold:
			sets = append(sets, all[i:i+1])
		case all[i].ID == same[0].ID:
			sets = append(sets, same)
		}
	}
	return sets
}

func summarize(same []Alarm) Alarm {
	a := same[0]
	if len(same) == 1 {
		return a
	}
	a = Alarm{Code: a.Code, Severity: a.Severity, Since: a.Since, Because: a.Because, Manual: a.Manual, Remedy: "`pollux alarm list` lists them"}
	if slices.ContainsFunc(same, func(o Alarm) bool { return o.Severity.IsWorse(a.Severity) }) {
		a.Severity = Critical
	}
	texts := foldedTexts[a.Code]
	if a.Because == "" {
		texts = transientText
	}
	names := guestsOf(same)
	if a.Text = fmt.Sprintf(texts, len(same)); len(names) > 0 {
		a.Text += ": " + textfmt.Some(names, maxNames)
	}
	return a
}
