package alarmrules

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// lateMaintenance warns of hosts whose maintenance should have started, because operators may assume that they have no
// guests.
func lateMaintenance(p *clusterview.ClusterView) (all []alarms.Alarm) {
	for _, m := range p.Members {
		w := p.Unbegun(m.Name)
		if w == nil || w.StartProblem(p.Now) == "" {
			continue
		}
		remedy := "do not switch it off. Fix the cause before the window ends"
		if !p.Now.Before(w.Until) {
			remedy = "schedule it again"
		}
		text := fmt.Sprintf("the maintenance of %s %s has not started: %s", m.Name, w.Span(), w.StartProblem(p.Now))
		remedy += fmt.Sprintf(", or cancel it: `pollux host maintenance cancel %s`", textfmt.Shell(m.Name))
		all = append(all, raise(alarms.Alarm{Code: alarms.MaintenanceLate, Host: m.Name, Since: w.From}, text, remedy).WithSeparator("; "))
	}
	return all
}
