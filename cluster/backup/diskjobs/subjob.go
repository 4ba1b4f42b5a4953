package diskjobs

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// subjobLease is how long a job and its subjob continue without contact.
const subjobLease = 30 * time.Second

// subjob is one host's part of a job that may run on another: an undo point, or the move of its copy of a disk. It is
// not listed.
type subjob struct {
	*job
	lease *time.Timer
}

// runSubjob begins the subjob for a job of a kind, or renews its lease. It returns the progress.
func (d *Manager) runSubjob(o Request, kind string, work func(context.Context, *job) error) hostinfo.DiskJob {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.jobs[o.Guest].preempt(kind)
	if s, exists := d.subjobs[o.Guest]; exists && s.ID == o.ID {
		s.lease.Reset(subjobLease)
		return s.currentStatus()
	} else if exists {
		s.stop(fmt.Errorf("another %s has begun", kind))
	}
	ctx, stop := context.WithCancelCause(d.deps.Tasks.Context())
	j := &job{Request: o, stop: stop, status: hostinfo.DiskJob{Kind: kind, Host: d.deps.Config.Name, Guest: o.Guest}}
	d.subjobs[o.Guest] = subjob{j, time.AfterFunc(subjobLease, func() { stop(fmt.Errorf("the %s was abandoned", kind)) })}
	d.deps.Tasks.Go(func() {
		defer stop(nil)
		err := work(ctx, j)
		j.set(func(t *hostinfo.DiskJob) {
			if t.Done = true; err != nil {
				t.Error = cmp.Or(context.Cause(ctx), err).Error()
			}
		})
	})
	return j.currentStatus()
}

// stopSubjob waits for the end of a job's subjob, and reports whether there was one.
func (d *Manager) stopSubjob(ctx context.Context, o Request) bool {
	d.mu.Lock()
	s, exists := d.subjobs[o.Guest]
	d.mu.Unlock()
	if !exists || s.ID != o.ID {
		return false
	}
	for s.stop(ErrCancelled); !s.currentStatus().Done && throttle.Sleep(ctx, watchInterval/10); {
	}
	return true
}
