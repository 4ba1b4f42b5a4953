package diskjobs

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

const (
	// keepFinished is how long a job is still reported after it has ended.
	keepFinished = time.Hour
	// watchInterval is how often a job checks its preconditions and the free space.
	watchInterval = 100 * time.Millisecond
)

// job is a running hostinfo.DiskJob.
type job struct {
	Request
	stop context.CancelCauseFunc
	over context.Context  // ends when the job's work has returned
	task *operations.Task // nil for a backup, which is part of its caller's task

	mu     sync.Mutex
	status hostinfo.DiskJob
	ended  time.Time
}

func (j *job) set(change func(*hostinfo.DiskJob)) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.status.Done { // a goroutine abandoned on a hung file system may resume
		change(&j.status)
	}
}

// step sets the description of the job's current step.
func (j *job) step(text string) { j.enter("", text) }

// enter begins a step that other members act on.
func (j *job) enter(phase hostinfo.Phase, text string) {
	j.set(func(t *hostinfo.DiskJob) { t.Phase, t.Step, t.Bytes, t.OfBytes = phase, text, 0, 0 })
}

// setProgress sets the progress of the current step.
func (j *job) setProgress(done, all int64) {
	j.set(func(t *hostinfo.DiskJob) { t.Bytes, t.OfBytes = done, all })
}

// commit makes the job uncancellable. It returns an error if the job was already cancelled.
func (j *job) commit(ctx context.Context) (err error) {
	j.set(func(t *hostinfo.DiskJob) {
		err = context.Cause(ctx)
		t.Final = err == nil
	})
	return err
}

// Jobs returns this host's running and recently finished jobs.
func (d *Manager) Jobs() (all []hostinfo.DiskJob) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for guest, j := range d.jobs {
		j.mu.Lock()
		if j.status.Done && time.Since(j.ended) > keepFinished {
			delete(d.jobs, guest)
		} else {
			all = append(all, j.status)
		}
		j.mu.Unlock()
	}
	slices.SortFunc(all, func(a, b hostinfo.DiskJob) int { return cmp.Compare(a.Guest, b.Guest) })
	return all
}

// currentStatus returns a copy of the job's status.
func (j *job) currentStatus() hostinfo.DiskJob {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.status
}

// begin starts a job in the background. A guest has at most one job at a time.
func (d *Manager) begin(request context.Context, o Request, work func(context.Context, *job) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if last := d.jobs[o.Guest]; last != nil && !last.currentStatus().Done && !last.preempt(o.Kind) {
		return fmt.Errorf("%w: %w", errdefs.ErrRefused, Busy(last.currentStatus()))
	}
	ctx, stop := context.WithCancelCause(d.deps.Tasks.Context())
	j := &job{Request: o, stop: stop, status: hostinfo.DiskJob{ID: o.ID, Kind: o.Kind, Host: d.deps.Config.Name, Guest: o.Guest, Directory: o.target}}
	if o.From.Guest != o.Guest {
		j.status.Of = o.From.Guest
	}
	if o.Kind != hostinfo.JobBackup {
		j.task = d.deps.Log.Start(request, tasks.Disks.Task(o.Kind, o.Guest, ""))
	}
	var returned context.CancelFunc
	j.over, returned = context.WithCancel(context.Background())
	if !d.deps.Tasks.Go(func() { defer stop(nil); defer returned(); d.end(j, work(ctx, j)) }) {
		stop(nil)
		returned()
		return errdefs.ErrStopping
	}
	d.jobs[o.Guest] = j
	return nil
}

// end logs and publishes the result of a job.
func (d *Manager) end(j *job, err error) {
	if err != nil && d.deps.Tasks.Context().Err() != nil {
		err = errdefs.ErrStopping
	}
	kind, detail := audit.GuestRestore, j.Detail()
	if j.Kind == hostinfo.JobSnapshot {
		kind = audit.GuestSnapshot
	}
	if detail["what"] = j.Kind; j.Kind == hostinfo.JobBackup {
		kind, detail = audit.GuestBackup, map[string]any{"path": j.target}
	}
	if err != nil {
		detail["error"] = err.Error()
	} else if lost := j.currentStatus().LostRanges(); lost != nil {
		detail["lost_ranges"], detail["lost_bytes"] = lost, lostBytes(lost)
	}
	if j.Kind != hostinfo.JobMoveDisk { // its task logs the outcome
		d.deps.Records.Note(kind, j.Guest, 0, detail)
	}
	index := d.deps.Node.Applied()
	j.set(func(t *hostinfo.DiskJob) {
		if t.Done, t.Step, t.Index, j.ended = true, "", index, time.Now(); err != nil {
			t.Error, t.Damaged = err.Error(), backupstore.IsDamage(err)
		}
		j.task.End(err)
	})
}

// cancel stops a guest's job.
func (d *Manager) cancel(ctx context.Context, guest, by string) error {
	d.mu.Lock()
	j := d.jobs[guest]
	d.mu.Unlock()
	err := fmt.Errorf("%w: nothing is in progress", errdefs.ErrRefused)
	if j != nil {
		j.set(func(t *hostinfo.DiskJob) {
			if t.Final {
				err = fmt.Errorf("%w: the disks are complete, and the %s can no longer be cancelled", errdefs.ErrRefused, t.Kind)
				return
			}
			d.deps.Log.Stopping(ctx, guest, by, j.Kind)
			j.stop(ErrCancelled)
			err = nil
		})
	}
	return err
}

// watch calls check periodically and stops the job if it fails, until end is called.
func (j *job) watch(ctx context.Context, check func() error) (end func()) {
	ctx, end = context.WithCancel(ctx)
	go func() {
		for t := time.Tick(watchInterval); ; {
			select {
			case <-ctx.Done():
				return
			case <-t:
			}
			if err := check(); err != nil && ctx.Err() == nil {
				j.stop(err)
			}
		}
	}()
	return end
}

// fault logs a background failure that the operator should know of.
func (d *Manager) fault(what string, err error) {
	d.deps.Logger.Error(what, zap.Error(err))
	d.deps.Records.Note(audit.Fault, "", 0, map[string]any{"what": what, "reason": err.Error()})
}
