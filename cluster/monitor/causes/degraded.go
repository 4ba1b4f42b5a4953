package causes

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/picture"
)

var degradedRemedies = map[string]string{
	link.PartCPU:     "check that host's load, swapping and hardware log",
	link.PartDisk:    "check the storage, and what else is using it",
	link.PartJournal: "check the storage under state_dir, and what else is using it",
	link.PartLink:    "check the link's error counters, speed and other traffic",
}

// degraded names the slow parts under a guest.
func degraded(g *picture.Guest) (all []alarms.Alarm) {
	for _, p := range g.Processes {
		if p.Status == nil {
			continue
		}
		for _, f := range p.Status.Facts {
			if f.Kind == link.FactDegraded {
				a := alarms.Alarm{Code: alarms.GuestDegraded, Guest: g.Guest, Host: f.Host, Subject: f.Cause}
				all = append(all, raise(a, fmt.Sprintf("guest %s is degraded: %s", g.Guest, f.Text), degradedRemedies[f.Cause]))
			}
		}
	}
	return all
}
