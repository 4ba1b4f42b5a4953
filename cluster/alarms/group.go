package alarms

import (
	"fmt"
	"slices"
)

// Group is a root cause with all its effects. Its severity is the worst among them.
type Group struct {
	Alarm
	// Guests are the names of all affected guests.
	Guests  []string `json:"guests,omitempty"`
	Effects []Effect `json:"effects,omitempty"`
}

// Effect is one or more alarms of the same code that follow from a cause.
type Effect struct {
	Code   string   `json:"code"`
	Text   string   `json:"text"`
	Guests []string `json:"guests,omitempty"`
}

// ByCause returns one group for each root cause, in the order of all, which must be sorted by Sort. Many guests that
// are only waiting to become protected also form one group, which has no ID.
func ByCause(all []Alarm) []Group {
	byID := make(map[string]*Alarm, len(all))
	for i := range all {
		byID[all[i].ID] = &all[i]
	}
	var causes []Alarm
	follow := map[string][]Alarm{}
	for _, a := range all {
		cause := &a
		for steps := 0; byID[cause.Because] != nil && steps < len(all); steps++ {
			cause = byID[cause.Because]
		}
		if cause.ID == a.ID || byID[cause.Because] != nil { // alarms in a cycle count as causes
			causes = append(causes, a)
		} else {
			follow[cause.ID] = append(follow[cause.ID], a)
		}
	}
	groups := []Group{}
	for _, same := range foldableSets(causes) {
		g := Group{Alarm: summarize(same), Guests: guestsOf(slices.Concat(same, follow[same[0].ID])), Effects: effects(follow[same[0].ID])}
		for _, a := range follow[g.ID] {
			if a.Severity.IsWorse(g.Severity) {
				g.Severity = a.Severity
			}
		}
		groups = append(groups, g)
	}
	return groups
}

func effects(all []Alarm) (found []Effect) {
	byCode := map[string][]Alarm{}
	for _, a := range all {
		byCode[a.Code] = append(byCode[a.Code], a)
	}
	for _, a := range all {
		switch same := byCode[a.Code]; {
		case len(same) == 1 || foldedTexts[a.Code] == "":
			found = append(found, Effect{a.Code, a.Text, guestsOf([]Alarm{a})})
		case a.ID == same[0].ID:
			found = append(found, Effect{a.Code, fmt.Sprintf(foldedTexts[a.Code], len(same)), guestsOf(same)})
		}
	}
	return found
}

// guestsOf returns the sorted names of the guests that the alarms are about. A Fault is about a host and adds none.
func guestsOf(all []Alarm) (names []string) {
	for _, a := range all {
		if a.Guest != "" {
			names = append(names, a.Guest)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
