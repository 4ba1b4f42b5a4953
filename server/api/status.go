package api

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/maintenance"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/console"
)

func (s *Server) guest(r *http.Request) (any, error) {
	if _, err := s.d.Node().Find(r.PathValue("name")); err != nil {
		return nil, err
	}
	if isFromPage(r) {
		return s.guestFromReports(s.hosts(r), r.PathValue("name"))
	}
	return s.fetchGuest(r.Context(), r.PathValue("name"))
}

func (s *Server) fetchGuest(ctx context.Context, name string) (*console.Guest, error) {
	return s.guestFromReports(s.d.Reports().About(ctx, name, reportTimeout), name)
}

// guestFromReports builds a guest's status from the hosts' reports.
func (s *Server) guestFromReports(hosts map[string]peers.HostInfo, name string) (*console.Guest, error) {
	a, err := s.d.Node().Find(name)
	if err != nil {
		return nil, err
	}
	p := s.d.ViewGuest(a, hosts)
	g := asGuest(&p)
	g.Revisions = guestRevisions(&g)
	return &g, nil
}

func (s *Server) guests(r *http.Request) (any, error) {
	return asGuests(s.d.ViewGuests(s.hosts(r))), nil
}

func asGuests(all []clusterview.Guest) []console.Guest {
	out := make([]console.Guest, len(all))
	for i := range all {
		out[i] = asGuest(&all[i])
	}
	return out
}

func asGuest(p *clusterview.Guest) console.Guest {
	a, h := p.Assignment, p.Health.Reported()
	g := console.Guest{
		Name: a.Guest, Desired: a.Desired, Mode: a.ReportedMode(), Term: a.Term, CurrentDisk: a.CurrentDisk.Host,
		State: h.State, Detail: h.Detail, Reasons: h.Reasons, Forced: p.Forced, Drill: p.Drill,
		Spec: a.Spec, Assignment: a, Objective: p.Objective, CPU: guestCPU(a.Spec.CPU), Processes: make([]console.Process, 0, len(p.Processes)),
	}
	g.Backups, g.Pool, g.Move = p.Backups, p.Rule, p.Move
	g.Tags, g.Note, g.HardwareRevision = p.Labels.Tags, p.Labels.Note, a.HardwareRevision()
	if a.Runs() {
		g.Primary, g.Replica = a.Primary.Host, a.Replica.Host
	}
	g.Snapshots, g.DiskJobs, g.SnapshotSchedule = p.Snapshots, p.DiskJobs, p.SnapshotSchedule
	for _, o := range p.OldCopies {
		g.OldCopies = append(g.OldCopies, console.OldCopy(o))
	}
	for _, o := range p.Processes {
		if a.Runs() && o.ProcessID == a.Primary && o.Status != nil {
			g.Addresses = o.Status.ValidAddresses(len(a.Spec.Nets))
		}
		g.Processes = append(g.Processes, console.Process{
			Host: o.Host, Incarnation: fmt.Sprintf("%016x", uint64(o.ProcessID.Incarnation)), PID: o.PID, Address: o.Address, Status: o.Status, Outdated: o.Outdated,
		})
	}
	return g
}

func (s *Server) status(r *http.Request) (any, error) {
	q, err := console.ParseStatusQuery(r.URL.Query())
	if err != nil {
		return nil, err
	}
	refreshed := s.refreshIncidents(r)
	v, err := s.viewFor(r)
	if err != nil {
		return nil, err
	}
	status := *v.status // the view may be shared
	incidents, _ := s.incidentLog.Incidents(r.Context(), refreshed, incidentsBriefWait)
	leading := leadingIncidents(incidents)
	status.Incidents, status.MoreIncidents = leading.Incidents, leading.More
	all := visibleAlarms(r, v.Alarms)
	status.Alarms, status.Headlines = alarmLines(all), alarmLines(alarms.Fold(all))
	if err := q.Select(&status); err != nil {
		return nil, err
	}
	return status, nil
}

// asStatus converts a cluster view to the API's form, without alarms and other derived fields.
func (s *Server) asStatus(p *clusterview.ClusterView) *console.ClusterStatus {
	q := p.Quorum
	out := &console.ClusterStatus{
		Host: p.Self, Role: string(s.d.Role()), Version: s.d.Version(), Cluster: s.d.ClusterID(),
		Leader: p.Leader, RaftTerm: p.Term, RaftIndex: p.Index, Level: p.Level, Behind: p.Behind,
		Quorum:  console.Quorum{Voters: q.Voters, Reachable: q.Reachable, Needed: q.Needed, Tolerates: q.Tolerates, Healthy: q.Healthy},
		Members: make([]console.Member, 0, len(p.Members)), Guests: asGuests(p.Guests),
	}
	for i := range p.Guests {
		if g := &p.Guests[i]; (g.Backups == nil || g.Backups.Plan == nil) && backupplan.Needed(&g.Assignment) {
			out.WithoutBackupPlan = append(out.WithoutBackupPlan, g.Guest)
		}
	}
	for _, m := range p.Members {
		o := console.Member{
			Name: m.Name, Role: string(m.Role), Address: m.Address, Voter: m.Voter, Leader: m.Leader, Standby: m.Standby, State: string(m.State),
			Version: m.Version, RaftID: m.RaftID, FileSystems: p.Hosts[m.Name].FileSystems,
		}
		if m.Role == pki.RoleHost {
			o.CPU = s.hostCPU(m.Name)
		}
		o.MaintenanceWindow = p.Unbegun(m.Name)
		var current maintenance.Host
		for _, work := range p.Maintenance {
			if work.Name == m.Name {
				current = work
				o.Maintenance = &console.Maintenance{Since: time.Unix(work.SinceUnix, 0).UTC(), By: work.By, Note: work.Note}
				if w := p.Windows[m.Name]; w != nil && work.Timed {
					o.Maintenance.Until = w.Until
				}
			}
		}
		if m.Role == pki.RoleHost {
			o.MaintenanceRevision = maintenanceRevision(current, p.Windows[m.Name])
		}
		out.Members = append(out.Members, o)
	}
	return out
}
