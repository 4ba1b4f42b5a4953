package diskjobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotplan"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// Schedule returns this member's view of a guest's snapshot schedule.
func Schedule(node *consensus.Node, a *raftstate.Assignment) snapshotplan.State {
	return snapshotplan.Read(a, node.Document(snapshotplan.PlanKind, a.Guest), node.Document(snapshotplan.RecordKind, a.Guest))
}

// MakePlanned takes a scheduled snapshot on this host as an ordinary job, and waits for it. It returns ErrCancelled if
// the job was cancelled or the schedule removed.
func (d *Manager) MakePlanned(ctx context.Context, a *raftstate.Assignment) (n hostinfo.Snapshot, err error) {
	p := Schedule(d.deps.Node, a).Plan
	if p == nil {
		return n, ErrCancelled
	}
	o := Request{
		Kind: hostinfo.JobSnapshot, ID: consensus.NewID(), Guest: a.Guest, From: Origin{Guest: a.Guest}, Operator: "schedule",
		Snapshot: snapshotplan.Name(time.Now()), Keep: p.Keep(), NoFreeze: p.NoFreeze, Memory: p.TakesMemory(a), planned: true,
	}
	if p.Memory && a.Mirrored {
		o.Note = "disks only: the guest was mirrored"
	}
	// Check first: finding out by writing would use up the guests' disk space on every attempt.
	f, err := d.inspect(ctx, o)
	if err == nil {
		o.Needs = f.SnapshotNeeds(o, a.Spec)
		err = o.Needs.Check()
	}
	if err != nil {
		return n, err
	}
	o.frequent = f.Reflink && !o.Memory
	over := make(chan error, 1)
	err = d.begin(ctx, o, func(work context.Context, j *job) error {
		defer context.AfterFunc(ctx, func() { j.stop(context.Cause(ctx)) })()
		err := d.snapshot(work, j)
		over <- err
		return err
	})
	if err != nil {
		return n, err
	}
	select {
	case err = <-over:
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if err != nil {
		return n, err
	}
	return d.find(a.Guest, o.Snapshot)
}

// SavesMemory reports whether this host is taking a snapshot with a guest's memory.
func (d *Manager) SavesMemory(guest string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	j := d.jobs[guest]
	return j != nil && j.Kind == hostinfo.JobSnapshot && j.Memory && !j.currentStatus().Done
}

// CheckSchedule refuses a schedule that needs reflinks if a host with a current copy of the guest can't make them.
func (d *Manager) CheckSchedule(ctx context.Context, a *raftstate.Assignment, p snapshotplan.Plan, operator string) error {
	if !p.KeepsMoreThan(snapshotplan.MaxFullCopies) {
		return nil
	}
	for _, host := range backupplan.Sources(a) {
		f, err := d.Send(ctx, host, Request{Kind: Inspect, Guest: a.Guest, From: Origin{Guest: a.Guest}, Operator: operator})
		if err != nil {
			return fmt.Errorf("check whether %s supports reflinks: %w", host, err)
		}
		if !f.Reflink {
			return fmt.Errorf("%w: that would keep more than %d snapshots, each a full copy on %s, because %s: take them less often, or shorten the retention",
				errdefs.ErrRefused, snapshotplan.MaxFullCopies, host, cmp.Or(f.FullCopyReason, "it runs an earlier version"))
		}
	}
	return d.deps.Node.CheckLevel(reflinkLevel)
}

// ErrCancelled is the error of a cancelled job.
var ErrCancelled = errors.New("it was cancelled")
