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
	// remembered is for how long a job is told of after its end.
	remembered = time.Hour
	// watchEvery is how often a job looks whether it still makes sense, and whether there is room.
	watchEvery = 100 * time.Millisecond
)

// job is a hostinfo.DiskJob under way.
type job struct {
	Order
	stop context.CancelCauseFunc
	task *operations.Task // nil for a backup, which is part of its caller's task

	mu    sync.Mutex
	told  hostinfo.DiskJob
	ended time.Time
}

func (j *job) set(change func(*hostinfo.DiskJob)) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.told.Done { // what was left behind on a file system that hung may wake up
		change(&j.told)
	}
}

// step says what the job does from now on.
func (j *job) step(text string) { j.enter("", text) }

// enter begins a step that other members act on.
func (j *job) enter(phase hostinfo.Phase, text string) {
	j.set(func(t *hostinfo.DiskJob) { t.Phase, t.Step, t.Bytes, t.OfBytes = phase, text, 0, 0 })
}

// tell says how far the step is.
func (j *job) tell(done, all int64) {
	j.set(func(t *hostinfo.DiskJob) { t.Bytes, t.OfBytes = done, all })
}

// commit is the point from which the job can't be cancelled. An error says that it was.
func (j *job) commit(ctx context.Context) (err error) {
	j.set(func(t *hostinfo.DiskJob) {
		err = context.Cause(ctx)
		t.Final = err == nil
	})
	return err
}

// Jobs are those of this host that are under way or have ended lately.
func (d *Manager) Jobs() (all []hostinfo.DiskJob) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for guest, j := range d.jobs {
		j.mu.Lock()
		if j.told.Done && time.Since(j.ended) > remembered {
			delete(d.jobs, guest)
		} else {
			all = append(all, j.told)
		}
		j.mu.Unlock()
	}
	slices.SortFunc(all, func(a, b hostinfo.DiskJob) int { return cmp.Compare(a.Guest, b.Guest) })
	return all
}

// now is how the job is.
func (j *job) now() hostinfo.DiskJob {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.told
}

// begin has a job done beside the order. A guest has one at a time.
func (d *Manager) begin(request context.Context, o Order, work func(context.Context, *job) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if last := d.jobs[o.Guest]; last != nil && !last.now().Done && !last.preempt(o.Kind) {
		return fmt.Errorf("%w: %w", errdefs.ErrRefused, Busy(last.now()))
	}
	ctx, stop := context.WithCancelCause(d.p.Tasks.Context())
	j := &job{Order: o, stop: stop, told: hostinfo.DiskJob{ID: o.ID, Kind: o.Kind, Host: d.p.Config.Name, Guest: o.Guest, Directory: o.target}}
	if o.From.Guest != o.Guest {
		j.told.Of = o.From.Guest
	}
	if o.Kind != hostinfo.JobBackup {
		j.task = d.p.Log.Start(request, tasks.Disks.Task(o.Kind, o.Guest, ""))
	}
	if !d.p.Tasks.Begin(func() { defer stop(nil); d.end(j, work(ctx, j)) }) {
		stop(nil)
		return errdefs.ErrEnding
	}
	d.jobs[o.Guest] = j
	return nil
}

// end tells what has come of a job.
func (d *Manager) end(j *job, err error) {
	if err != nil && d.p.Tasks.Context().Err() != nil {
		err = errdefs.ErrEnding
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
	} else if lost := j.now().LostRanges(); lost != nil {
		detail["lost_ranges"], detail["lost_bytes"] = lost, lostBytes(lost)
	}
	if j.Kind != hostinfo.JobMoveDisk { // its task logs the outcome
		d.p.Records.Note(kind, j.Guest, 0, detail)
	}
	index := d.p.Node.Applied()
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
			d.p.Log.Stopping(ctx, guest, by, j.Kind)
			j.stop(ErrCancelled)
			err = nil
		})
	}
	return err
}

// watch stops a job when there is something against it, until the function that it returns is called.
func (j *job) watch(ctx context.Context, against func() error) (end func()) {
	ctx, end = context.WithCancel(ctx)
	go func() {
		for t := time.Tick(watchEvery); ; {
			select {
			case <-ctx.Done():
				return
			case <-t:
			}
			if err := against(); err != nil && ctx.Err() == nil {
				j.stop(err)
			}
		}
	}()
	return end
}

// fault records what nobody has asked for, and somebody should know.
func (d *Manager) fault(what string, err error) {
	d.p.Logger.Error(what, zap.Error(err))
	d.p.Records.Note(audit.Fault, "", 0, map[string]any{"what": what, "reason": err.Error()})
}
