// Package clusterview is what one member knows of its cluster at one moment: what Raft has decided, what each member says, and how each guest is by that.
//
// A ClusterView is a value. The daemon makes it in one place (daemon.ClusterView), and nobody changes it afterwards. Whoever says something about the cluster,
// be it an alarm, a page, a figure or a promise of what may fail, reads it here, so that all of them speak of the same moment.
package clusterview

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/backup/retention"
	"github.com/pollux-ha/pollux/cluster/events/review"
	"github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/cluster/maintenance"
	"github.com/pollux-ha/pollux/cluster/maintenance/maintenanceplan"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/placement"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site"
)

// ClusterView is what one member knows.
type ClusterView struct {
	Self string // the member's name
	Now  time.Time
	// Hosts are the members that answer, this one included, with what they say of themselves.
	Hosts map[string]peers.HostInfo

	Leader      string // empty: none is known
	Term, Index uint64 // of the last entry of Raft's log that is applied here
	// Level is what all members understand of the log, and Behind are those that understand least.
	Level  int
	Behind []string

	Members     []Member
	Quorum      Quorum
	Guests      []Guest
	Maintenance []maintenance.Host
	Windows     map[string]*maintenanceplan.Window // by host, also those that are open
	Sites       []site.Status

	KeptOut     []raftstate.Out
	Certificate peers.Certificate // of this member
	Users       []auth.User
	Review      *review.Review // the last one of the events; nil: there has been none
	// Coverage is for how long guests were protected that have an objective.
	Coverage []availability.Coverage
	// Forecast is what the loss of one more host would leave; nil: the cluster is a pair, or nothing can be said.
	Forecast *placement.Forecast

	UnreadablePoints map[string][]restorepoint.Point // by guest, oldest first
	DamagedPoints    map[string][]restorepoint.Point // by guest, oldest first
	LostPoints       map[string][]restorepoint.Point // likewise

	Holds            []retention.Hold
	RetentionNotices []retention.Notice
}

// Member is a machine of the cluster.
type Member struct {
	Name    string
	Role    pki.Role
	Address string // of its control plane
	Version string
	RaftID  string
	State   gossip.State
	Silent  time.Time // since when it is known not to answer; zero: it answers, or nobody knows
	Voter   bool
	Leader  bool
	// Standby says that there are enough voters, and that it gets the vote of one that is lost.
	Standby bool
}

// Unbegun is a host's window for maintenance that is ahead, late or missed; nil: it has none, or is in maintenance for it.
func (p *ClusterView) Unbegun(host string) *maintenanceplan.Window {
	w := p.Windows[host]
	for _, work := range p.Maintenance {
		if w != nil && work.Name == host && (work.Timed || w.Due(p.Now)) {
			return nil
		}
	}
	return w
}

// Readiness is what may fail, by the picture and the alarms in it.
func (p *ClusterView) Readiness(all []alarms.Alarm) readiness.Cluster {
	f := readiness.Facts{Alarms: all, Guests: make([]readiness.GuestFacts, 0, len(p.Guests))}
	reprotected := map[string][]string{}
	if p.Forecast != nil {
		for _, loss := range p.Forecast.Hosts {
			reprotected[loss.Host] = loss.Reprotected
		}
	}
	for _, m := range p.Members {
		_, answers := p.Hosts[m.Name]
		f.Members = append(f.Members, readiness.Member{Name: m.Name, Host: m.Role == pki.RoleHost, Voter: m.Voter, Answers: answers, Reprotected: reprotected[m.Name]})
	}
	for i := range p.Guests {
		g := &p.Guests[i]
		f.Guests = append(f.Guests, readiness.GuestFacts{Guest: g.Assignment, Health: g.Health, Filling: g.filling(p.Now), AtShutdown: p.Hosts[g.Primary.Host].AtShutdown[g.Guest]})
	}
	return readiness.Judge(f)
}
