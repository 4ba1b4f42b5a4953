// Package clusterview holds one member's snapshot of its cluster: the Raft state, each member's status report, and the
// health of each guest derived from them.
//
// A ClusterView is immutable once daemon.ClusterView has built it. Alarms, pages, metrics and readiness verdicts all
// read it, so they describe the same point in time.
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

// ClusterView is one member's snapshot of the cluster.
type ClusterView struct {
	Self string // the member's name
	Now  time.Time
	// Hosts holds the status reports of the members that respond, including this one.
	Hosts map[string]peers.HostInfo

	Leader      string // empty if unknown
	Term, Index uint64 // of the last Raft entry applied here
	// Level is the log level that all members support. Behind lists the members with the lowest level.
	Level  int
	Behind []string

	Members     []Member
	Quorum      Quorum
	Guests      []Guest
	Maintenance []maintenance.Host
	Windows     map[string]*maintenanceplan.Window // by host, including open ones
	Sites       []site.Status

	KeptOut     []raftstate.Quarantine
	Certificate peers.Certificate // of this member
	Users       []auth.User
	Review      *review.Review // the last review of the event log; nil if there has been none
	// Coverage is the availability of the guests that have an objective.
	Coverage []availability.Coverage
	// Forecast predicts the effect of losing one more host. It is nil if the cluster is a pair, or no prediction is
	// possible.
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
	Silent  time.Time // since when it has not responded; zero if it responds or that is unknown
	Voter   bool
	Leader  bool
	// Standby is true if there are enough voters, and this member would replace one that is lost.
	Standby bool
}

// Unbegun returns a host's maintenance window that is upcoming, late or missed. It returns nil if there is none, or
// that maintenance has started.
func (p *ClusterView) Unbegun(host string) *maintenanceplan.Window {
	w := p.Windows[host]
	for _, work := range p.Maintenance {
		if w != nil && work.Name == host && (work.Timed || w.Due(p.Now)) {
			return nil
		}
	}
	return w
}

// Readiness evaluates which failures the cluster can tolerate, given the view and its alarms.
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
		f.Members = append(f.Members, readiness.Member{Name: m.Name, Host: m.Role == pki.RoleHost, Voter: m.Voter, Responding: answers, Reprotected: reprotected[m.Name]})
	}
	for i := range p.Guests {
		g := &p.Guests[i]
		f.Guests = append(f.Guests, readiness.GuestFacts{Guest: g.Assignment, Health: g.Health, Progress: g.syncProgress(p.Now), AtShutdown: p.Hosts[g.Primary.Host].AtShutdown[g.Guest]})
	}
	return readiness.Evaluate(f)
}
