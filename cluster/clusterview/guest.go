package clusterview

import (
	"maps"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotplan"
	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/guests/labels"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/placement"
	"github.com/pollux-ha/pollux/cluster/placement/replicamove"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// Guest is a guest's assignment and status.
type Guest struct {
	raftstate.Assignment
	Health    health.Health
	Processes []Process
	Unfit     map[string]string // by host, why it cannot run the guest
	Forced    string            // why it was last stopped by force; cleared at its next start
	OldCopies []OldCopy
	Snapshots []hostinfo.Snapshot // the oldest first
	DiskJobs  []hostinfo.DiskJob
	Backups   *backupplan.Status      // nil if it has neither a plan nor a backup
	Objective *availability.Objective // nil if it has none
	Rule      *placement.Rule         // nil if its hosts are fixed
	Drill     *drill.Status           // nil if it has had none and none is scheduled
	Move      *replicamove.Status     // of its replica; nil if there is none
	Labels    labels.Labels

	SnapshotSchedule *snapshotplan.Status // nil if it has none
}

// Process is a process of a guest, on one of its hosts.
type Process struct {
	Host string
	peers.ProcessInfo
}

// OldCopy is a guest's leftover data on a host that is no longer one of its hosts.
type OldCopy struct{ Host, Path string }

// ReportIndex indexes the members' status reports by guest, of which there may be thousands.
type ReportIndex struct {
	hosts     map[string]peers.HostInfo
	names     []string // of hosts with old copies
	processes map[string]map[string][]peers.ProcessInfo
	snapshots map[string][]hostinfo.Snapshot
	jobs      map[string][]hostinfo.DiskJob
}

// IndexReports builds a ReportIndex.
func IndexReports(hosts map[string]peers.HostInfo) ReportIndex {
	t := ReportIndex{hosts: hosts, processes: map[string]map[string][]peers.ProcessInfo{}}
	t.snapshots, t.jobs = map[string][]hostinfo.Snapshot{}, map[string][]hostinfo.DiskJob{}
	for _, name := range slices.Sorted(maps.Keys(hosts)) {
		for _, n := range hosts[name].Snapshots {
			if !n.Undo {
				t.snapshots[n.Guest] = append(t.snapshots[n.Guest], n)
			}
		}
		for _, j := range hosts[name].DiskJobs {
			if t.jobs[j.Guest] = append(t.jobs[j.Guest], j); j.Of != "" {
				t.jobs[j.Of] = append(t.jobs[j.Of], j)
			}
		}
		if len(hosts[name].OldCopies) > 0 {
			t.names = append(t.names, name)
		}
		guests := map[string][]peers.ProcessInfo{}
		for _, p := range hosts[name].Processes {
			guests[p.Guest] = append(guests[p.Guest], p)
		}
		t.processes[name] = guests
	}
	return t
}

// Guest combines a guest's assignment and health with its hosts' reports.
func (t *ReportIndex) Guest(a raftstate.Assignment, h health.Health) Guest {
	g := Guest{Assignment: a, Health: h, Snapshots: hostinfo.SnapshotsOf(t.snapshots[a.Guest], a.Guest, a.Created), DiskJobs: t.jobs[a.Guest]}
	for _, host := range a.Spec.Hosts {
		for _, p := range t.processes[host][a.Guest] {
			g.Processes = append(g.Processes, Process{host, p})
		}
	}
	for _, host := range t.names {
		if path := t.hosts[host].OldCopies[a.Guest]; path != "" {
			g.OldCopies = append(g.OldCopies, OldCopy{host, path})
		}
	}
	if a.Mode == raftstate.Stopped {
		g.Forced = t.hosts[a.Primary.Host].Forced[a.Guest]
	}
	return g
}

// SetBackups sets Backups from the replicated state and the progress of a running backup.
func (g *Guest) SetBackups(s backupplan.State, now time.Time) {
	var copying *backupplan.Running
	for _, p := range g.Processes {
		if p.Status == nil || p.Status.Backup == nil || p.Status.Backup.Done {
			continue
		}
		if b := p.Status.Backup; copying == nil || s.Claim != nil && s.Claim.Host == p.Host { // a manual backup may be running on the other host too
			copying = &backupplan.Running{Host: p.Host, Bytes: b.Bytes, Of: b.Of}
		}
	}
	for _, j := range g.DiskJobs {
		if j.Kind == hostinfo.JobBackup && !j.Done {
			copying = &backupplan.Running{Host: j.Host, Bytes: j.Bytes, Of: j.OfBytes}
		}
	}
	g.Backups = s.Status(now, copying)
}

// SetMove sets Move from the replica move's document and the primary's copy progress.
func (g *Guest) SetMove(d docstore.Document) {
	m, is := replicamove.Of(d, &g.Assignment)
	if !is {
		return
	}
	g.Move = &replicamove.Status{From: m.From, To: m.To, Hosts: m.Hosts, GivenUp: m.GivenUp}
	for _, p := range g.Processes {
		if p.ProcessID == g.Primary && p.Status != nil && m.GivenUp == "" {
			g.Move.Copy = p.Status.Ahead
		}
	}
}

// syncProgress returns the replica's sync progress as its primary reports it, or nil if none is syncing.
func (g *Guest) syncProgress(now time.Time) *readiness.SyncProgress {
	for _, p := range g.Processes {
		if !g.Runs() || p.Host != g.Primary.Host || p.Status == nil || p.Status.Role != ipc.RolePrimary || p.Status.SyncTotal == 0 {
			continue
		}
		f := &readiness.SyncProgress{Done: p.Status.SyncDone, Total: p.Status.SyncTotal, Sync: p.Status.Sync}
		if i := slices.IndexFunc(p.Status.Facts, func(o ipc.Fact) bool { return o.Kind == ipc.FactStream }); i >= 0 {
			f.Elapsed = now.Sub(p.Status.Facts[i].Since.Time)
		}
		return f
	}
	return nil
}
