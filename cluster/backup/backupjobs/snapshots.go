package backupjobs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotplan"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// Snapshots runs the snapshot schedules. They all have the same empty directory, so a host takes one snapshot at a
// time.
type Snapshots struct{ jobs *Jobs }

// NewSnapshots returns a new Snapshots.
func NewSnapshots(p Deps) *Snapshots {
	return &Snapshots{newJobs(p, jobKind{
		planKind: snapshotplan.PlanKind, recordKind: snapshotplan.RecordKind,
		sources: func(a *raftstate.Assignment) []string {
			backup := backupplan.Read(a, docstore.Document{}, p.Node.Document(backupplan.RecordKind, a.Guest))
			return snapshotplan.SourcesBeside(a, backup.Claim)
		},
		read: func(a *raftstate.Assignment, plan, record docstore.Document) backupplan.State {
			return snapshotplan.Read(a, plan, record).Rounds
		},
		make: func(t *attempt, ctx context.Context) (backupplan.Backup, error) {
			n, err := p.DiskJobs.MakePlanned(ctx, &t.guest)
			if errors.Is(err, diskjobs.ErrCancelled) {
				err = errStopped
			}
			return backupplan.Backup{At: n.Time, Host: n.Host, Directory: n.Name, Bytes: int64(n.Bytes), Planned: true}, err
		},
		prune: func(*attempt, context.Context) error { return nil }, // each expires by itself
		note: func(r *eventqueue.Recorder, guest, outcome string, detail map[string]any) {
			if outcome == "failed" { // the disk job manager logs the other outcomes
				detail["what"] = "missed"
				r.Note(audit.GuestSnapshot, guest, 0, detail)
			}
		},
	})}
}

// StartDue starts the snapshots that are due on this host.
func (s *Snapshots) StartDue(ctx context.Context) error { return s.jobs.StartDue(ctx) }

// Forget removes the documents of a guest that was deleted.
func (s *Snapshots) Forget(ctx context.Context, guest string) error { return s.jobs.Forget(ctx, guest) }

// Status returns the status of a guest's schedule, or nil if it has none.
func (s *Snapshots) Status(a *raftstate.Assignment) *snapshotplan.Status {
	return diskjobs.Schedule(s.jobs.deps.Node, a).Status(a, time.Now())
}

// Set replaces a guest's schedule and returns the resulting status. An empty p.When removes the schedule. A guest that
// had none gets its first snapshot at once, so that the user sees any failure.
func (s *Snapshots) Set(ctx context.Context, guest string, p snapshotplan.Plan, operator string, dryRun bool) (*snapshotplan.Status, error) {
	j := s.jobs
	a, err := j.deps.Node.Find(guest)
	if err != nil {
		return nil, err
	}
	old, was := j.deps.Node.Document(snapshotplan.PlanKind, guest), diskjobs.Schedule(j.deps.Node, &a)
	if p.When == "" {
		if dryRun || was.Plan == nil {
			return nil, nil
		}
		return nil, j.removePlan(ctx, &a, operator, "unschedule-snapshots")
	}
	if p, err = p.Complete(); err != nil {
		return nil, fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	if err := j.checkPlannable(&a); err != nil {
		return nil, err
	}
	if err := j.deps.DiskJobs.CheckSchedule(ctx, &a, p, operations.Name(operator)); err != nil {
		return nil, err
	}
	now := time.Now().UTC()
	posted := was.Replaced(p, now)
	next := posted.State(&a, j.deps.Node.Document(snapshotplan.RecordKind, guest))
	next.Rounds.Requested = next.Rounds.Requested || was.Plan == nil
	if dryRun {
		return next.Status(&a, now), nil
	}
	if err := j.deps.Operators.Record(ctx, operator, guest, "schedule-snapshots", map[string]any{"plan": p, "before": was.Plan}); err != nil {
		return nil, err
	}
	if err = j.deps.Node.Post(ctx, old, posted, operations.Name(operator)); err == nil && was.Plan == nil {
		err = j.requestRound(ctx, &a)
	}
	return next.Status(&a, now), errors.Join(err, j.deps.Catalog.ApplyLocks(ctx, guest))
}
