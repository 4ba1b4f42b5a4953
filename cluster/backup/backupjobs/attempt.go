package backupjobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/cluster/backup/retention"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// attempt is one attempt by this host to make a planned backup.
type attempt struct {
	*Jobs
	guest  raftstate.Assignment
	plan   backupplan.Posted // as of the start of the attempt
	day    string
	quick  bool
	claim  backupplan.Claim
	folder string // that the backup went to
	mount  string // mount point of the plan's directory
	cancel context.CancelCauseFunc
	task   *operations.Task
}

// begin claims a backup and starts it, or records why it has to wait.
func (j *Jobs) begin(ctx context.Context, d due) {
	now := time.Now().UTC()
	t := &attempt{Jobs: j, guest: d.guest, plan: *d.state.Plan, day: d.state.Day(now), quick: d.state.Quick(&d.guest)}
	if why := t.obstacle(ctx, now); why != "" {
		j.wait(ctx, d, why)
		return
	}
	t.claim = d.state.Begin(j.deps.Config.Name, now)
	if !j.post(ctx, d.record, d.state.Record) {
		return
	}
	work, cancel := context.WithCancelCause(ctx)
	t.cancel, t.task = cancel, j.startTask(ctx, d.guest.Guest)
	j.mu.Lock()
	j.planned[d.guest.Guest] = t
	j.mu.Unlock()
	j.deps.Tasks.Go(func() {
		t.run(ctx, work)
		cancel(nil)
		j.mu.Lock()
		delete(j.planned, d.guest.Guest)
		j.mu.Unlock()
		j.deps.Catalog.Refresh(d.guest.Guest)
	})
}

// wait records why a backup that is due has not begun.
func (j *Jobs) wait(ctx context.Context, d due, why string) {
	if why = "on " + j.deps.Config.Name + ", " + why; d.state.Waiting != why && j.packs() && j.jobKind.planKind == backupplan.PlanKind {
		d.state.Waiting = why
		j.post(ctx, d.record, d.state.Record)
	}
}

// obstacle returns why the attempt can't begin yet, or "".
func (t *attempt) obstacle(ctx context.Context, now time.Time) string {
	guest, snapshot := t.guest.Guest, t.jobKind.planKind != backupplan.PlanKind
	if job, busy := t.deps.DiskJobs.Running(guest); busy && !t.guest.Runs() {
		return "a " + job.Kind + " of the guest is in progress"
	}
	if t.deps.Supervisors.BackupRunning(guest) { // its process makes one copy at a time
		if snapshot {
			_ = t.deps.DiskJobs.AbandonHungBackup(ctx, guest) // the next poll tries again
		}
		return "another backup or a snapshot of the guest is in progress"
	}
	running := t.turns(t.plan.Directory)
	if snapshot && len(running) > 0 {
		return "another snapshot is in progress"
	}
	return backupplan.WaitsFor(t.quick, running, now)
}

// turns returns this host's attempts that write to a directory.
func (j *Jobs) turns(dir string) (all []backupplan.Turn) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for guest, t := range j.planned {
		if t.plan.Directory == dir {
			all = append(all, backupplan.Turn{Guest: guest, Quick: t.quick, Began: t.claim.Began})
		}
	}
	return all
}

// run makes the backup under the context work, and records the result in the cluster under ctx, the daemon's context.
func (t *attempt) run(ctx, work context.Context) {
	name := t.guest.Guest
	t.note(name, "begun", map[string]any{"path": t.plan.Directory})
	b, failure := t.jobKind.make(t, work)
	if ctx.Err() != nil {
		return // the claim remains, and shows that the backup was interrupted
	}
	if failure != nil && work.Err() != nil {
		failure = context.Cause(work)
	}
	switch {
	case failure == nil:
		t.note(name, "whole", map[string]any{"path": b.Directory, "number": b.Number, "bytes": b.Bytes, "seconds": b.Seconds, "checked": b.Checked})
	case errors.Is(failure, errStopped), errors.Is(failure, errReturned):
		t.note(name, "stopped", map[string]any{})
	default:
		t.note(name, "failed", map[string]any{"host": t.claim.Host, "error": failure.Error()})
	}
	err := t.update(ctx, &t.guest, func(s *backupplan.State) error {
		switch {
		case failure == nil && s.Last != nil && s.Last.At.Equal(b.At): // already recorded, but the cluster's reply was lost
		case !s.Holds(t.claim):
			return errClaimLost
		case failure == nil:
			s.Succeed(b)
			if s.Plan != nil && s.Plan.Directory == t.plan.Directory {
				s.SetMount(t.claim.Host, t.mount)
			}
		case errors.Is(failure, errStopped):
			s.Stop()
		case errors.Is(failure, errReturned):
			s.Stop()
			s.Failure = nil
		default:
			s.Fail(failure.Error(), time.Now().UTC())
		}
		return nil
	})
	t.task.End(failure)
	measures := t.jobKind.planKind == backupplan.PlanKind
	if err == nil && failure != nil && measures {
		err = t.recordSpace(ctx)
	}
	// A full target may never get another good backup unless the expired ones are deleted first.
	space := t.State(&t.guest).Space
	full := space != nil && space.Low || errors.Is(failure, syscall.ENOSPC) || errors.Is(failure, syscall.EDQUOT)
	if err == nil && (failure == nil || full && t.folder != "" && work.Err() == nil) {
		undeleted := t.jobKind.prune(t, ctx)
		err = t.update(ctx, &t.guest, func(s *backupplan.State) error { s.Pruned(undeleted); return ctx.Err() })
		if err == nil && measures {
			err = t.recordSpace(ctx)
		}
	}
	if err != nil {
		t.deps.Log.Info("the result of a scheduled backup could not be recorded", zap.String("guest", name), zap.Error(err))
	}
}

// recordSpace records how full the plan's directory is, if that responds.
func (t *attempt) recordSpace(ctx context.Context) error {
	found := t.localSurvey(ctx, surveyRequest{Directory: t.plan.Directory})
	return t.update(ctx, &t.guest, func(s *backupplan.State) error {
		if found.Error == "" && s.Plan != nil && s.Plan.Directory == t.plan.Directory {
			s.SetSpace(found.FreeBytes, found.TotalBytes)
		}
		return nil
	})
}

// makeBackup copies the guest's disks into the current series folder, and verifies them if the plan requires it.
func (t *attempt) makeBackup(ctx context.Context) (b backupplan.Backup, err error) {
	s := t.State(&t.guest)
	if t.mount = t.localMount(ctx, t.plan.Directory); t.mount != "" {
		if err := s.CheckMount(t.claim.Host, t.mount); err != nil {
			return b, err
		}
	}
	t.deps.Catalog.Publish(ctx, t.guest.Guest, t.plan.Directory) // files may have vanished or returned since the last scan
	if s = t.State(&t.guest); s.Returned() {
		return b, errReturned
	}
	b, folder, err := t.write(ctx, s.NewSeries)
	if errors.Is(err, backupstore.ErrOtherGuest) { // the guest's UUID has changed since 0.3.0 wrote the series
		b, folder, err = t.write(ctx, true)
	}
	t.folder, b.Planned, b.Checked = folder, true, t.plan.Check
	switch {
	case errors.Is(err, diskjobs.ErrCancelled):
		return b, errStopped
	// Unless the folder is marked as damaged, every retry would fail in the same way.
	case errors.Is(err, backupstore.ErrDamaged):
		return b, cmp.Or(t.verifyFolder(ctx, folder), err)
	case err == nil && t.plan.Check:
		return b, t.verifyFolder(ctx, folder)
	}
	return b, err
}

// write makes a backup in the newest series, or in a new one.
func (t *attempt) write(ctx context.Context, full bool) (b backupplan.Backup, folder string, err error) {
	folder, err = inFolders(ctx, t, func(f backupstore.Folders) (string, error) {
		all, err := f.List(ctx)
		if err != nil {
			return "", err
		}
		broken := t.brokenFolders(all)
		if t.plan.Continues(series(all)) {
			last := all[len(all)-1]
			if backupstore.GuestOf(last.Name) == t.guest.Guest && t.plan.Made(last.Name) && (!full || last.Backups == 0) && (last.Newest == 0 || last.Packed == t.packs()) && !slices.Contains(broken, last.Name) && !f.KeyChanged(last.Name) && !f.Blocked(last.Name) {
				return last.Name, nil
			}
		}
		return f.Add(all, t.day+t.plan.FolderSuffix(), broken...)
	})
	if err != nil {
		return b, "", fmt.Errorf("find a folder in %s: %w", t.plan.Directory, err)
	}
	dir := filepath.Join(t.plan.Directory, folder)
	run, err := t.deps.DiskJobs.BeginBackup(ctx, diskjobs.BackupRequest{Guest: t.guest.Guest, Directory: dir, NoFreeze: t.plan.NoFreeze, AllowUnencrypted: t.plan.AllowUnencrypted, Lock: time.Duration(t.plan.LockSeconds) * time.Second, Planned: true, Operator: "schedule"})
	if err == nil {
		b, err = t.await(ctx, dir, run)
	}
	return b, folder, err
}

// verifyFolder marks the claim as being checked, so that users see it, and verifies a folder.
func (t *attempt) verifyFolder(ctx context.Context, folder string) error {
	err := t.update(ctx, &t.guest, func(s *backupplan.State) error {
		if !s.Holds(t.claim) {
			return errClaimLost
		}
		s.Claim = &backupplan.Claim{Host: t.claim.Host, Began: t.claim.Began, Checking: true}
		return nil
	})
	if err == nil {
		_, err = inFolders(ctx, t, func(f backupstore.Folders) (any, error) { return nil, f.Verify(ctx, folder) })
	}
	if err != nil {
		return fmt.Errorf("verify %s: %w", filepath.Join(t.plan.Directory, folder), err)
	}
	return nil
}

// prune deletes the series that the plan does not keep. It uses the current plan, because the retention may have been
// raised during the backup.
func (t *attempt) prune(ctx context.Context) error {
	plan := t.State(&t.guest).Plan
	if plan == nil || plan.Directory != t.plan.Directory || plan.Policy != t.plan.Policy {
		return nil
	}
	_, err := inFolders(ctx, t, func(f backupstore.Folders) (any, error) {
		gate := t.deps.Catalog.Gate(t.guest.Guest)
		doomed, err := expired(ctx, f, plan, func(c cut) bool { return gate.Blocks(t.deletion(c)) })
		if now := t.State(&t.guest).Plan; err != nil || now == nil || now.Plan != plan.Plan || now.Policy != plan.Policy { // verification takes hours, too
			return nil, err
		}
		if len(doomed) > 0 {
			t.deps.Catalog.Publish(ctx, t.guest.Guest, plan.Directory) // publish the verification results
		}
		var errs error
		for _, old := range doomed {
			err := t.deps.Catalog.Delete(ctx, t.deletion(old), func() error { return t.remove(ctx, f, old) })
			if !retention.Vetoed(err) && !errors.Is(err, fsproxy.ErrRetained) {
				errs = errors.Join(errs, err)
			}
		}
		return nil, errors.Join(errs, t.collect(f, doomed))
	})
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("delete old backups in %s on %s: %w", plan.Directory, t.claim.Host, err)
		t.note(t.guest.Guest, "undeleted", map[string]any{"error": err.Error()})
	}
	return err
}

// inFolders calls do with the guest's folders in the plan's directory. It never creates that directory: it is missing
// if a file server is not mounted, and backups must not fill the host's own disk.
func inFolders[T any](ctx context.Context, t *attempt, do func(backupstore.Folders) (T, error)) (T, error) {
	return taskgroup.UnlessHung(ctx, func() (none T, err error) {
		dir, err := t.deps.Config.OpenTarget(ctx, t.plan.Directory)
		if err != nil {
			return none, err
		}
		defer dir.Close()
		return do(backupstore.Folders{Dir: dir, Keys: t.deps.Keyring.Keys(), FormerNames: t.guest.FormerNames(), Owner: backupstore.Owner{Cluster: t.deps.Cluster, Guest: t.guest.Guest, Created: t.guest.Created}})
	})
}

func series(folders []backupstore.Folder) []backupplan.Series {
	all := make([]backupplan.Series, len(folders))
	for i, f := range folders {
		all[i] = backupplan.Series{Backups: f.Backups, Damaged: f.Damaged || f.Locked || f.Unreadable != nil}
	}
	return all
}
