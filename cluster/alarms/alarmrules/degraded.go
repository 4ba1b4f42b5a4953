package alarmrules

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/ipc"
)

var degradedRemedies = map[string]string{
	ipc.PartCPU:     "check that host's load, swapping and hardware log",
	ipc.PartDisk:    "check the storage, and what else is using it",
	ipc.PartJournal: "check the storage under state_dir, and what else is using it",
	ipc.PartLink:    "check the link's error counters, speed and other traffic",
}

// degraded raises an alarm for each slow resource of a guest.
func degraded(g *clusterview.Guest) (all []alarms.Alarm) {
	for _, p := range g.Processes {
		if p.Status == nil {
			continue
		}
		for _, f := range p.Status.Facts {
			if f.Kind == ipc.FactDegraded {
				a := alarms.Alarm{Code: alarms.GuestDegraded, Guest: g.Guest, Host: f.Host, Subject: f.Cause}
				all = append(all, raise(a, fmt.Sprintf("guest %s is degraded: %s", g.Guest, f.Text), degradedRemedies[f.Cause]))
			}
		}
	}
	return all
}
