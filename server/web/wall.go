package web

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pollux-ha/pollux/cluster/health"
)

// A wall display can't be scrolled, so it shows this many of each and counts the rest.
const (
	tilesShown = 24
	wallAlarms = 3
)

// viewWall is the overview for a wall display: alarms first, then the guests that should run.
func viewWall(v *pageRequest) (*view, error) {
	o, err := v.verdict()
	if err != nil {
		return nil, err
	}
	rows, err := v.rows()
	if err != nil {
		return nil, err
	}
	notices, err := v.notices()
	if err != nil {
		return nil, err
	}
	resting := map[string]int{}
	rows = slices.DeleteFunc(rows, func(r row) bool {
		rests := health.IsInactive(r.State) && !r.Risk()
		if rests {
			resting[r.State]++
		}
		return rests
	})
	var counted []string
	if len(rows) > tilesShown {
		counted, rows = append(counted, describeOmitted(rows[tilesShown:])), rows[:tilesShown]
	}
	for _, state := range slices.Sorted(maps.Keys(resting)) {
		counted = append(counted, fmt.Sprintf("%d %s", resting[state], state))
	}
	lines := urgentFirst(fold(notices))
	shown, now := min(len(lines), wallAlarms), o.Heading
	incident, otherIncidents := v.leadWithIncident(o)
	if incident != nil {
		shown = min(shown, 1) // it needs their space
	}
	o.Body = struct {
		Incident       *incidentCard
		OtherIncidents int
		Now            string
		Alarms         []notice
		MoreAlarms     int
		Tiles          []row
		Counted        []string
	}{incident, otherIncidents, now, lines[:shown], len(lines) - shown, rows, counted}
	return o, nil
}
