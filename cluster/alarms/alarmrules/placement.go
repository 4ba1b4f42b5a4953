package alarmrules

import (
	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/placement"
)

// reserve tells that no further host could be lost, and of rules that are not kept. The first is one alarm, whichever host's loss would be the worst.
func reserve(f *placement.Forecast) (all []alarms.Alarm) {
	if f == nil {
		return nil
	}
	if !f.Enough {
		all = append(all, raise(alarms.Alarm{Code: alarms.ReserveShort}, f.Finding, f.Remedy))
	}
	for _, b := range f.Broken {
		all = append(all, raise(alarms.Alarm{Code: alarms.RuleBroken, Guest: b.Guest}, "the placement rule of guest "+b.Guest+" is violated: "+b.Text, "`pollux placement plan` shows whether a move would fix it"))
	}
	return all
}
