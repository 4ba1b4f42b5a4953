package daemon

import "github.com/pollux-ha/pollux/cluster/placement/scheduler"

// Placer returns the scheduler that finds hosts for the pool's guests.
func (d *Daemon) Placer() *scheduler.Scheduler { return d.placer }

func (d *Daemon) newPlacer() *scheduler.Scheduler {
	return scheduler.New(scheduler.Deps{
		Config: d.cfg, Logger: d.log, Log: d.operators, Node: d.node, Reports: d.reports, Quarantine: d.quarantine,
		CPUs: d.guests.CPUs, Hosts: d.guests.Hosts, Control: d.guests.Control, Relocator: d.guests.Places, ClusterView: d.currentView,
	})
}
