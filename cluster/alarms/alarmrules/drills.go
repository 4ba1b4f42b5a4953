package alarmrules

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// overdueDrill raises an alarm if a guest has not passed its scheduled drill.
func overdueDrill(g *clusterview.Guest) []alarms.Alarm {
	s := g.Drill
	if s == nil || s.Overdue.IsZero() {
		return nil
	}
	text := fmt.Sprintf("guest %s has passed no drill since one was due on %s", g.Guest, s.Overdue.Format("2006-01-02 15:04 MST"))
	if s.Last != nil && !s.Last.Began.Before(s.Overdue) {
		text += "; the last one: " + s.Last.Description()
	}
	return []alarms.Alarm{raise(alarms.Alarm{Code: alarms.DrillOverdue, Guest: g.Guest}, text,
		fmt.Sprintf("fix the cause, then run `pollux guest drill %s`", textfmt.Shell(g.Guest)))}
}
