package daemon

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/drill/drillrunner"
	"github.com/pollux-ha/pollux/cluster/events/review"
	"github.com/pollux-ha/pollux/cluster/maintenance"
	"github.com/pollux-ha/pollux/cluster/maintenance/maintenanceplan"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/placement/replicamove"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// ClusterView returns this member's current view of the cluster. hosts holds the members' status reports.
func (d *Daemon) ClusterView(hosts map[string]peers.HostInfo) *clusterview.ClusterView {
	p := d.currentView(hosts)
	p.Forecast = d.placer.Forecast(p)
	return p
}

// currentView is ClusterView without the forecast.
func (d *Daemon) currentView(hosts map[string]peers.HostInfo) *clusterview.ClusterView {
	st := d.node.Status()
	p := &clusterview.ClusterView{
		Self: d.name, Now: time.Now(), Hosts: hosts, Leader: st.Leader, Term: st.Term, Index: st.Applied,
		KeptOut: d.node.Quarantines(), Certificate: d.certificates.Own(), Users: d.users.List(), Coverage: d.availability.Compared(),
	}
	p.Level, p.Behind = d.node.Level()
	p.Members = d.viewMembers(st.Voters)
	// A member is registered shortly after its first start. Until then no operation can target it.
	_, registered := d.node.Member(d.name)
	p.ComputeQuorum(registered && d.node.Current())
	if !p.Quorum.Healthy {
		p.Quorum.Unmet = d.discovery.Unmet()
	}
	for _, document := range d.node.Documents(maintenance.Kind) {
		if m, is := maintenance.Of(document); is {
			p.Maintenance = append(p.Maintenance, m)
		}
	}
	p.Windows = map[string]*maintenanceplan.Window{}
	for _, document := range d.node.Documents(maintenanceplan.WindowKind) {
		p.Windows[document.Name] = maintenanceplan.WindowOf(document)
	}
	p.Review = review.Of(d.node.Document(review.Kind, review.Name))
	p.Sites = d.guests.Sites.Status(p.Now)
	p.DamagedPoints, p.LostPoints, p.UnreadablePoints = d.guests.Catalog.Faults()
	p.Holds, p.RetentionNotices = d.guests.Catalog.Holds(), d.guests.Catalog.Notices()
	p.Guests = d.ViewGuests(hosts)
	for i := range p.Guests {
		p.Guests[i].Unfit = d.incompatibleHosts(&p.Guests[i].Assignment)
	}
	return p
}

func (d *Daemon) viewMembers(voters []consensus.Voter) (all []clusterview.Member) {
	seen := map[string]gossip.State{d.name: gossip.Alive}
	for _, m := range d.gossip.Members() {
		seen[m.Name] = m.State
	}
	members := d.node.Members()
	if len(members) == 0 { // no cluster state has been applied since startup
		members = d.node.Voters()
	}
	silent := d.reports.Silent()
	for _, m := range members {
		o := clusterview.Member{
			Name: m.Name, Role: m.Role, Address: m.ClusterAddress, Version: m.Version, RaftID: m.RaftID, State: gossip.Unknown, Silent: silent[m.Name].Time,
		}
		if state, ok := seen[m.Name]; ok {
			o.State = state
		}
		if i := slices.IndexFunc(voters, func(v consensus.Voter) bool { return v.RaftID == m.RaftID }); i >= 0 {
			o.Voter, o.Leader = voters[i].Voter, voters[i].Leader
		}
		all = append(all, o)
	}
	return all
}

// ViewGuests returns all guests of a cluster view, without their Unfit field.
func (d *Daemon) ViewGuests(hosts map[string]peers.HostInfo) []clusterview.Guest {
	guests := slices.Collect(d.node.EachGuest()) // the assignments are shared and read-only
	all := make([]clusterview.Guest, 0, len(guests))
	evaluate, reports := d.reports.Evaluator(), clusterview.IndexReports(hosts)
	objectives := availability.Objectives(d.node.Documents(availability.ObjectiveKind))
	for _, a := range guests {
		g := reports.Guest(*a, evaluate(*a))
		g.SetBackups(d.guests.Backups.State(a), time.Now())
		g.SetMove(d.node.Document(replicamove.Kind, a.Guest))
		g.Drill = drillrunner.Status(d.node, a)
		g.Rule = d.placer.Rule(a)
		g.Labels = d.guests.Register.Labels(a)
		g.SnapshotSchedule = d.guests.Snapshots.Status(a)
		if o, has := objectives[a.Guest]; has {
			g.Objective = &o
		}
		all = append(all, g)
	}
	return all
}

// ViewGuest returns one guest of a cluster view. The guest may not exist yet, or may have been deleted.
func (d *Daemon) ViewGuest(a raftstate.Assignment, hosts map[string]peers.HostInfo) clusterview.Guest {
	reports := clusterview.IndexReports(hosts)
	g := reports.Guest(a, d.reports.Health(a))
	if _, exists := d.node.Guest(a.Guest); !exists {
		return g
	}
	g.SetBackups(d.guests.Backups.State(&a), time.Now())
	g.SetMove(d.node.Document(replicamove.Kind, a.Guest))
	g.Drill = drillrunner.Status(d.node, &a)
	g.Rule = d.placer.Rule(&a)
	g.Labels = d.guests.Register.Labels(&a)
	g.SnapshotSchedule = d.guests.Snapshots.Status(&a)
	if o, has := availability.Objectives([]docstore.Document{d.node.Document(availability.ObjectiveKind, a.Guest)})[a.Guest]; has {
		g.Objective = &o
	}
	return g
}

// incompatibleHosts maps each of a guest's hosts whose CPU cannot run it to the reason.
func (d *Daemon) incompatibleHosts(a *raftstate.Assignment) (all map[string]string) {
	for _, h := range a.Spec.Hosts {
		if why := d.guests.CPUs.Unfit(*a, h); why != "" {
			if all == nil {
				all = map[string]string{}
			}
			all[h] = why
		}
	}
	return all
}
