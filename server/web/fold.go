package web

import (
	"github.com/pollux-ha/pollux/cluster/alarms"
)

// fold merges the notices of many guests with the same cause into one.
func fold(all []notice) (lines []notice) {
	plain, each := make([]alarms.Alarm, len(all)), map[string]notice{}
	for i, n := range all {
		plain[i] = alarms.Alarm{ID: n.ID, Code: n.Code, Severity: n.Severity, Guest: n.Guest, Since: n.Since, Because: n.Because, Manual: n.Manual, Acknowledged: n.Acknowledged}
		each[n.ID] = n
	}
	for _, a := range alarms.Fold(plain) {
		if a.ID != "" {
			lines = append(lines, each[a.ID])
			continue
		}
		many := notice{alarm: alarm{ID: a.Code + "-" + a.Because, Severity: a.Severity, Text: a.Text, Since: a.Since}, ManualPage: manualPage(a.Manual)}
		for _, n := range all {
			if n.Code == a.Code && n.Because == a.Because && n.Acknowledged == nil && (a.Because != "" || n.Severity == many.Severity) {
				many.Each = append(many.Each, n)
			}
		}
		lines = append(lines, many)
	}
	return lines
}
