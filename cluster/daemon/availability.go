package daemon

import (
	"time"

	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/availability/observer"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/fencing"
)

func (d *Daemon) newAvailability() *observer.Availability {
	return observer.New(observer.Deps{
		Host: d.name, Dir: d.cfg.AvailabilityDir(), Log: d.log.Named("chronicle"), Events: d.events, Interval: d.cfg.Timeouts.Standby.D() / 4,
		Logs: d.history, Copies: func() []seal.Copy { return d.cosigner.Copies(seal.Reports) },
		Guests: d.node.EachGuest, Followed: d.reports.Followed, Refresh: d.reports.Refresh, Evaluator: d.reports.Evaluator,
		Exists: func(guest string) bool {
			_, is := d.node.Guest(guest)
			return is
		},
		HasQuorum: func() bool { return d.node.Current() && d.node.Status().Leader != "" },
		Responds:  d.reports.Responsive,
		InMaintenance: func(host string) bool {
			_, is := d.quarantine.Maintenance(host)
			return is
		},
		SiteOutage: func(guest string) (string, time.Time, time.Time) { return d.guests.Sites.Outage(guest) },
		Objectives: func() map[string]availability.Objective {
			return availability.Objectives(d.node.Documents(availability.ObjectiveKind))
		},
		Others: func() []string { return aliveOthers(d.name, d.node.Members(), d.gossip.State) },
		Ask:    d.reports.Ask, AskOverseer: d.reports.AskOverseer, Now: time.Now, Boot: fencing.Boot,
	})
}

// aliveOthers returns the other members that gossip considers alive. A call to any other would block for seconds and
// fail.
func aliveOthers(self string, members []consensus.Member, state func(name string) gossip.State) (names []string) {
	for _, m := range members {
		if m.Name != self && state(m.Name) == gossip.Alive {
			names = append(names, m.Name)
		}
	}
	return names
}

// Availability returns the record of how long guests were protected.
func (d *Daemon) Availability() *observer.Availability { return d.availability }
