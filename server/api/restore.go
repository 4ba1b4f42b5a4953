package api

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotplan"
	"github.com/pollux-ha/pollux/cluster/guests"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/operations/conflicts"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/console"
)

var RestoreGuest = declare(Declaration{
	Name: "restore", Route: "POST /api/v1/guests/{name}/restore", Summary: "Restore a guest from a restore point",
	Roles: admins, Level: 3, Confirm: "replacing a guest's disks", Overlap: conflicts.Restore, Task: tasks.Disks, anyGuest: true,
	Audit:   logged("restore", "began to restore", "{guest}[ from {from}]", opinfo.Data|opinfo.Exception),
	Aliases: aliases{"restore-disks": logged("replace", "replaced", "the disks of {guest}", 0)},
}, restore(hostinfo.JobRestore))

var RevertGuest = declare(Declaration{
	Name: "revert", Route: "POST /api/v1/guests/{name}/revert", Summary: "Revert a guest to a snapshot",
	Roles: admins, Level: 3, Confirm: "replacing a guest's disks", Overlap: conflicts.Restore, Task: tasks.Disks,
	Audit: logged("revert", "began to revert", "{guest}[ to the snapshot {snapshot}]", opinfo.Exception),
}, restore(hostinfo.JobRevert))

var CloneGuest = declare(Declaration{
	Name: "copy", Route: "POST /api/v1/guests/{name}/clone", Summary: "Clone a guest",
	Roles: admins, Level: 3, Overlap: conflicts.Clone, Task: tasks.Disks, anyGuest: true,
	Audit:   logged("clone", "began to clone", "{guest}", opinfo.Data|opinfo.Exception),
	Aliases: aliases{"clone": logged("create", "began to create", "the clone {guest}[ from {from}]", opinfo.Data|opinfo.Exception)},
}, restore(hostinfo.JobClone))

// restore is the check of a job that gives a guest disks.
func restore(kind string) func(*call, *console.RestoreRequest, *console.DiskJobBegun) (action, error) {
	return func(c *call, q *console.RestoreRequest, out *console.DiskJobBegun) (action, error) {
		name := c.name
		switch {
		case kind == hostinfo.JobRestore && (q.Directory == "" && q.Point == "" && q.At.IsZero() || q.Snapshot != ""):
			return nil, console.Errorf(console.CodeInvalid, "a restore takes a restore point, a time or the directory of a backup, and no snapshot")
		case !q.At.IsZero() && (q.Point != "" || q.Backup != 0), q.Point != "" && q.Backup != 0:
			return nil, console.Errorf(console.CodeInvalid, "specify only one of a restore point, a time and a backup number")
		case kind != hostinfo.JobRestore && (q.Directory != "" || q.Backup != 0 || !q.At.IsZero()):
			return nil, console.Errorf(console.CodeInvalid, "a %s can't use a backup: use restore", kind)
		case kind == hostinfo.JobRevert && (q.Snapshot == "" || q.As != ""):
			return nil, console.Errorf(console.CodeInvalid, "a revert needs a snapshot and creates no new guest: use clone for that")
		case q.Isolated && q.Connected:
			return nil, console.Errorf(console.CodeInvalid, "specify only one of isolated and connected")
		case q.As == name, kind == hostinfo.JobClone && q.As == "":
			return nil, console.Errorf(console.CodeInvalid, "the new guest needs a name of its own")
		}
		return c.diskJob(out, guests.RestoreOptions{Host: q.Host, Hosts: q.Hosts, Bridge: q.Bridge, Connected: q.Connected, DisksOnly: q.DisksOnly || q.Salvage, At: q.At, OtherGuest: q.OtherGuest, NoUndo: q.NoUndo, Request: diskjobs.Request{
			Kind: kind, Guest: cmp.Or(q.As, name), Isolated: q.Isolated, Start: q.Start, Storage: q.Storage, Operator: q.Operator,
			From: diskjobs.Origin{Guest: name, Directory: q.Directory, Backup: q.Backup, Snapshot: q.Snapshot, Point: q.Point, Salvage: q.Salvage},
		}})
	}
}

var CreateSnapshot = declare(Declaration{
	Name: "snapshot", Route: "POST /api/v1/guests/{name}/snapshot", Summary: "Create a snapshot",
	Roles: admins, Level: 3, Overlap: conflicts.Snapshot, Task: tasks.Disks,
	Audit: logged("create", "began to create", "a snapshot[ {snapshot}] of {guest}", opinfo.Data),
}, func(c *call, q *console.SnapshotRequest, out *console.DiskJobBegun) (action, error) {
	keep := time.Duration(min(max(q.KeepSeconds, -1), diskjobs.MaxKeep.Seconds()+1) * float64(time.Second)) // an out-of-range value stays out of range
	return c.diskJob(out, guests.RestoreOptions{Host: q.Host, Request: diskjobs.Request{
		Kind: hostinfo.JobSnapshot, Guest: c.name, From: diskjobs.Origin{Guest: c.name}, Snapshot: q.Snapshot, Note: q.Note, Keep: keep, NoFreeze: q.NoFreeze, Memory: q.Memory,
		Operator: q.Operator,
	}})
})

// diskJob plans a job. Its action begins it.
func (c *call) diskJob(answer *console.DiskJobBegun, w guests.RestoreOptions) (action, error) {
	p, err := c.Restores.Plan(c.ctx, w)
	if err != nil {
		return nil, err
	}
	*answer = console.DiskJobBegun{
		Host: p.Host, Guest: p.Guest, New: p.Spec != nil, Backup: p.Found.Backup, Time: p.Found.Time, NeedsBytes: p.Needs.Largest().Bytes, FreeBytes: p.Needs.Largest().FreeBytes,
		GivenUp: p.GivenUp, Memory: p.Memory, Point: p.From.Point, Directory: p.From.Directory, Snapshot: p.From.Snapshot, Notes: p.Notes, Isolated: p.Isolated,
		Reflink: p.Found.Reflink, FullCopyReason: p.Found.FullCopyReason,
	}
	if p.Pauses {
		answer.Warnings = []string{"the guest has no replica, so it is paused while its memory is saved"}
	}
	if p.Spec != nil {
		// Anyone with write access to the backups chose the boot files in their description, and need not be root here.
		p.Spec.UserFiles = p.Spec.UserFiles || p.From.Directory != ""
		if _, answer.Warnings, err = c.checkNew(c.r, p.Guest, p.Spec, p.Start); err != nil {
			return nil, err
		}
		c.warn(c.planSettings(c.ctx, &p)...)
	}
	c.warn(p.Warnings...)
	for _, why := range p.Elsewhere {
		c.warn("the backups of another host may be newer, but can't be checked: " + why)
	}
	if c.danger, c.target = "", p.Guest; len(p.GivenUp) > 0 {
		c.danger = p.GivenUp[0] + ": that"
	}
	return func() error {
		if p.Spec != nil { // a former guest of that name may have left one
			if err := c.postObjective(c.ctx, p.Guest, availability.Objective{}, p.Operator); err != nil {
				return err
			}
		}
		answer.ID = p.ID
		return c.Restores.Begin(c.ctx, p)
	}, c.admitted(c.Restores.Admit(c.ctx, p.Request, p.Host))
}

func (s *Server) snapshots(r *http.Request) (any, error) {
	hosts := s.d.Reports().WithSnapshots(r.Context(), s.hosts(r), r.PathValue("name"))
	g, err := s.guestFromReports(hosts, r.PathValue("name"))
	if err != nil {
		return nil, err
	}
	all := console.Snapshots{Snapshots: append([]console.Snapshot{}, g.Snapshots...), FreeBytes: map[string]uint64{}, Schedule: g.SnapshotSchedule}
	for _, h := range g.Spec.Hosts {
		if info, answers := hosts[h]; !answers {
			all.Silent = append(all.Silent, h)
		} else if info.FreeBytes != nil {
			all.FreeBytes[h] = *info.FreeBytes
		}
	}
	return all, nil
}

var ScheduleSnapshots = declare(Declaration{
	Name: "schedule-snapshots", Route: "POST /api/v1/guests/{name}/snapshot-schedule", Summary: "Set or remove a guest's snapshot schedule",
	Roles: admins, Level: 3,
	Audit:   logged("set", "set", "the snapshot schedule of {guest}", opinfo.Data),
	Aliases: aliases{"unschedule-snapshots": logged("remove", "removed", "the snapshot schedule of {guest}", 0)},
	replaces: guestDocument(snapshotplan.PlanKind, func(g *console.Guest) any {
		if g.SnapshotSchedule == nil {
			return nil
		}
		return g.SnapshotSchedule.Plan
	}),
}, func(c *call, q *console.ScheduleSnapshotsRequest, out *console.SnapshotsScheduled) (_ action, err error) {
	out.Schedule, err = c.Snapshots.Set(c.ctx, c.name, q.SnapshotPlan, q.Operator, true)
	if err == nil {
		err = cmp.Or(c.d.Node().CheckLevel(q.Level()), c.checkShorterSchedule(out.Schedule, q.AllowDeletion))
	}
	return func() (err error) {
		out.Schedule, err = c.Snapshots.Set(c.ctx, c.name, q.SnapshotPlan, q.Operator, false)
		return err
	}, err
})

var DeleteSnapshot = declare(Declaration{
	Name: "delete-snapshot", Route: "POST /api/v1/guests/{name}/delete-snapshot", Summary: "Delete a snapshot",
	Roles: admins,
	Audit: logged("delete", "deleted", "a snapshot[ {snapshot}] of {guest}", 0),
}, func(c *call, q *console.DeleteSnapshotRequest, _ *console.Snapshots) (action, error) {
	host, err := c.Restores.SnapshotHost(c.ctx, c.before, q.Snapshot, q.Host)
	if err == nil {
		err = c.Catalog.CheckSnapshots(c.name, host, q.Snapshot)
	}
	if err == nil && q.DryRun {
		c.response, err = c.snapshots(c.r)
	}
	return func() error {
		if err = c.Restores.DeleteSnapshot(c.ctx, c.name, q.Snapshot, host, q.Operator); err == nil {
			c.response, err = c.snapshots(c.r)
		}
		return err
	}, err
})

func (s *Server) diskJobs(r *http.Request) (any, error) {
	hosts, all := s.hosts(r), []console.DiskJob{}
	for _, h := range slices.Sorted(maps.Keys(hosts)) {
		all = append(all, hosts[h].DiskJobs...)
	}
	for i := range all {
		if j := &all[i]; j.Done && j.Error == "" && j.Index > s.d.Node().Applied() { // the next operation would not find the new guest here
			j.Done, j.Final, j.Step = false, true, "waiting for "+s.d.Name()+" to catch up"
		}
	}
	return all, nil
}

var CancelDiskJob = declare(Declaration{
	Name: "cancel-disk-job", Route: "POST /api/v1/guests/{name}/cancel", Summary: "Cancel a restore, revert, clone, snapshot or disk move",
	Roles: admins, anyGuest: true,
	Audit: logged("cancel", "cancelled", "the disk job of {guest}[ ({job})]", 0),
}, func(c *call, q *console.CancelRequest, j *console.DiskJob) (_ action, err error) {
	guest := cmp.Or(q.For, c.name)
	*j, err = c.Restores.CheckCancel(c.ctx, guest)
	return func() error { return c.Restores.Cancel(c.ctx, guest, *j, q.Operator) }, err
})

// diskCopies adds the metrics of a guest's snapshots and jobs.
func (e *exposition) diskCopies(g *console.Guest) {
	used := map[string]uint64{}
	for _, n := range g.Snapshots {
		used[n.Host] += n.Bytes * uint64(1+n.Older) // each has a copy of the firmware variables
	}
	for host, bytes := range used {
		e.gauge("pollux_guest_snapshot_bytes", float64(bytes), g.Name, host)
	}
	if s := g.SnapshotSchedule; s != nil && !s.Last.IsZero() {
		e.gauge("pollux_guest_snapshot_scheduled_timestamp_seconds", float64(s.Last.Unix()), g.Name)
	}
	if i := slices.IndexFunc(g.DiskJobs, func(j console.DiskJob) bool { return !j.Done }); i >= 0 {
		e.gauge("pollux_guest_disk_job_ratio", float64(g.DiskJobs[i].Percent())/100, g.Name, g.DiskJobs[i].Kind)
	}
}
