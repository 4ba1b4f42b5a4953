package alarmrules

import (
	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/placement"
)

// reserve raises an alarm for each violated placement rule, and one if the cluster cannot tolerate losing another host,
// whichever host that is.
func reserve(f *placement.Forecast) (all []alarms.Alarm) {
	if f == nil {
		return nil
	}
	if !f.Enough {
		all = append(all, raise(alarms.Alarm{Code: alarms.ReserveLow}, f.Finding, f.Remedy))
	}
	for _, b := range f.Broken {
		all = append(all, raise(alarms.Alarm{Code: alarms.RuleBroken, Guest: b.Guest}, "the placement rule of guest "+b.Guest+" is violated: "+b.Text, "`pollux placement plan` shows whether a move would fix it"))
	}
	return all
}
