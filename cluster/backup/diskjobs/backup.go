package diskjobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/storage/fsproxy"
	"github.com/pollux-ha/pollux/storage/space"
)

// BackupRequest asks this host for a backup into a directory.
type BackupRequest struct {
	Guest, Directory string
	Raw              bool // raw files instead of the next images of a series
	NoFreeze         bool
	AllowUnencrypted bool // although earlier backups were encrypted
	Planned          bool
	Lock             time.Duration // for storage that can lock files
	Job              string        // ID for the DiskJob of a stopped guest
	Operator         string
}

// BackupResult describes a complete backup.
type BackupResult struct {
	restorepoint.Capture
	Number int // 0 for raw files
	Bytes  int64
	// Stopped is true if the guest was stopped or suspended.
	Stopped bool
}

// BackupRun completes a backup that has begun, or aborts it when ctx ends.
type BackupRun func(ctx context.Context) (BackupResult, error)

// BeginBackup begins a backup of a running or stopped guest. The caller must call the BackupRun.
func (d *Manager) BeginBackup(ctx context.Context, o BackupRequest) (BackupRun, error) {
	a, err := d.deps.Node.Find(o.Guest)
	if err != nil {
		return nil, err
	}
	if !o.Planned && a.Runs() != (o.Job == "") { // the caller would look for the result in the wrong place
		return nil, fmt.Errorf("%w: the guest has just started or stopped: run the command again", errdefs.ErrRefused)
	}
	if !a.Runs() {
		return d.beginStoppedBackup(ctx, o)
	}
	c, err := d.newCapture(ctx, o.Guest, d.newFreeze(o.Guest, o.Operator, o.NoFreeze))
	if err != nil {
		return nil, err
	}
	c.track = !o.Raw
	t, err := d.openTarget(ctx, o, c.began)
	if err != nil {
		return nil, err
	}
	if err := c.start(t.set, o.Directory, nil); err != nil {
		t.cancel()
		return nil, err
	}
	return func(ctx context.Context) (r BackupResult, err error) {
		wait, done := context.WithCancel(ctx)
		defer done()
		go func() { // `backup stop` goes to the guest's process
			_ = c.job.Wait(wait)
			t.cancel()
		}()
		if err = c.receive(ctx, t.hasSpace); err == nil && c.track {
			d.RefreshTracking(o.Guest)
		}
		if err != nil && t.watched.abandoned.Load() {
			err = errAbandoned
		}
		r.Capture = c.Capture
		r.Number, r.Bytes = t.set.Made()
		return r, err
	}, nil
}

// backupTarget is the files of a backup in progress.
type backupTarget struct {
	set     *backupstore.Set
	watched *watchedTarget
	// hasSpace fails when the backup takes disk space that guests need.
	hasSpace func() error
	// cancel stops waiting for a hung file server. It must be called.
	cancel context.CancelFunc
}

// openTarget creates the files of a backup. They outlive ctx.
func (d *Manager) openTarget(ctx context.Context, o BackupRequest, a raftstate.Assignment) (t backupTarget, err error) {
	session, cancel := context.WithCancel(d.deps.Tasks.Context())
	defer context.AfterFunc(ctx, cancel)()
	dir, err := d.deps.Config.OpenTarget(session, o.Directory)
	if err != nil {
		cancel()
		return t, fmt.Errorf("open the directory of the backup: %w", err)
	}
	t = backupTarget{watched: &watchedTarget{dir: dir}, hasSpace: func() error { return nil }, cancel: cancel}
	if _, running := d.targets.LoadOrStore(o.Guest, t.watched); !running {
		context.AfterFunc(session, func() { d.targets.CompareAndDelete(o.Guest, t.watched) })
	}
	if home := d.storageUnder(dir); home != "" {
		t.hasSpace = func() error { return checkSpace(home) }
	}
	if t.set, err = d.beginTarget(ctx, dir, o, a); err == nil && ctx.Err() != nil {
		err = errors.Join(context.Cause(ctx), t.set.Close())
	}
	if err != nil {
		cancel()
	}
	return t, err
}

// watchedTarget is the directory of a running backup, for AbandonHungBackup.
type watchedTarget struct {
	dir       fsproxy.Target
	abandoned atomic.Bool
}

// hungAfter is how long a backup's target may not respond before a scheduled snapshot aborts the backup.
const hungAfter = 30 * time.Second

var errAbandoned = fmt.Errorf("its target has not responded for %v, and a scheduled snapshot was due", hungAfter)

// AbandonHungBackup aborts a guest's backup on this host if its target hangs, to make way for a scheduled snapshot.
func (d *Manager) AbandonHungBackup(ctx context.Context, guest string) error {
	found, _ := d.targets.Load(guest)
	t, running := found.(*watchedTarget)
	if !running || t.dir.Stalled() <= hungAfter {
		return nil
	}
	t.abandoned.Store(true)
	return d.StopBackup(ctx, guest, "schedule", errAbandoned.Error())
}

// storageUnder returns a directory of the guests that is on the same file system, or "".
func (d *Manager) storageUnder(dir fsproxy.Dir) string {
	info, err := dir.Lstat(".")
	if _, isObjectStore := dir.(fsproxy.Retainer); err != nil || isObjectStore {
		return ""
	}
	device := info.Sys().(*syscall.Stat_t).Dev
	if state, err := space.Of(d.deps.Config.StateDir); err == nil && state.Device == device {
		return state.Path
	}
	return d.deps.Storage.DirOn(device)
}

func (d *Manager) beginTarget(ctx context.Context, dir fsproxy.Dir, o BackupRequest, a raftstate.Assignment) (*backupstore.Set, error) {
	if store, is := dir.(fsproxy.Retainer); is && o.Raw {
		return nil, fmt.Errorf("%w: %w", errdefs.ErrRefused, backupstore.ErrRawObject)
	} else if is && o.Lock > 0 {
		if err := store.CheckRetain(); err != nil {
			return nil, err
		}
	}
	begin := backupstore.Begin
	if o.Raw {
		begin = backupstore.BeginRaw
	}
	set, err := begin(dir, supervisor.Series(a.Guest, a.Spec))
	if err != nil {
		return nil, fmt.Errorf("create the files of the backup: %w", err)
	}
	if err := cmp.Or(set.UseKeys(d.deps.Keyring.Keys), set.CheckOwner(d.deps.Catalog.Owner(a)), d.checkUnencrypted(ctx, o, &a)); err != nil {
		return nil, errors.Join(fmt.Errorf("%w: %w", errdefs.ErrRefused, err), set.Close())
	}
	if !o.Raw {
		if d.deps.Node.CheckLevel(backupplan.PackedLevel) == nil { // until level 6
			set.Pack(o.Lock)
		}
		set.AvoidDamaged(o.Directory, d.deps.Catalog.Backups(&a))
		set.Abandoned = func(files []string) { d.deps.Tasks.Go(func() { d.removeAbandoned(o.Directory, files) }) }
		set.Stored = func() { d.deps.Catalog.Publish(d.deps.Tasks.Context(), a.Guest, o.Directory) }
	}
	return set, nil
}

// removeAbandoned removes the files of a backup whose session has ended. If that fails, the next backup does it.
func (d *Manager) removeAbandoned(path string, files []string) {
	ctx := d.deps.Tasks.Context()
	_, _ = taskgroup.UnlessHung(ctx, func() (any, error) {
		dir, err := d.deps.Config.OpenTarget(ctx, path)
		if err != nil {
			return nil, err
		}
		for _, name := range files {
			_ = dir.Remove(name) // it need not exist
		}
		return nil, dir.Close()
	})
}

// checkUnencrypted refuses an unencrypted backup of a guest that has had encrypted ones, unless the request allows it.
func (d *Manager) checkUnencrypted(ctx context.Context, o BackupRequest, a *raftstate.Assignment) error {
	if o.AllowUnencrypted || d.deps.Keyring.Keys().Enabled() {
		return nil
	}
	if d.deps.Catalog.WasEncrypted(a) {
		return backupstore.ErrUnencrypted
	}
	if o.Planned {
		o.Directory = filepath.Dir(o.Directory)
	}
	dir, err := d.deps.Config.OpenTarget(ctx, o.Directory) // backups whose key is missing are not listed
	if err != nil {
		return err
	}
	defer dir.Close()
	return backupstore.CheckNoneEncrypted(dir, a.Guest)
}

// beginStoppedBackup backs up a stopped guest as a DiskJob: there is no process to report its progress.
func (d *Manager) beginStoppedBackup(ctx context.Context, o BackupRequest) (BackupRun, error) {
	var result BackupResult
	done := make(chan error, 1)
	abort, cancel := context.WithCancelCause(context.Background())
	request := Request{Kind: hostinfo.JobBackup, ID: cmp.Or(o.Job, consensus.NewID()), Guest: o.Guest, From: Origin{Guest: o.Guest}, Operator: o.Operator, target: o.Directory, planned: o.Planned}
	err := d.begin(ctx, request, func(ctx context.Context, j *job) (err error) {
		defer context.AfterFunc(abort, func() { j.stop(context.Cause(abort)) })()
		if o.Planned { // a schedule must not delay a start by hours
			defer j.watch(ctx, func() error { return d.staysStopped(o.Guest) })()
		}
		if result, err = d.copyStopped(ctx, j, o); err != nil {
			err = cmp.Or(context.Cause(ctx), err)
		}
		done <- err
		return err
	})
	if err != nil {
		cancel(nil)
		return nil, err
	}
	return func(ctx context.Context) (BackupResult, error) {
		defer context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) })()
		err := <-done
		return result, err
	}, nil
}

func (d *Manager) staysStopped(guest string) error {
	a, err := d.deps.Node.Find(guest)
	if a.Desired == raftstate.DesiredRunning {
		return errStarted
	}
	return err
}

// preempt aborts a planned backup of a stopped guest for an operator's job. The plan retries. j may be nil.
func (j *job) preempt(by string) bool {
	if j == nil || j.Kind != hostinfo.JobBackup || !j.planned {
		return false
	}
	j.stop(fmt.Errorf("it was preempted by a %s", by))
	return true
}

func (d *Manager) copyStopped(ctx context.Context, j *job, o BackupRequest) (BackupResult, error) {
	from, err := d.holdStopped(ctx, j, o.Guest)
	if err != nil {
		return BackupResult{}, err
	}
	defer from.close()
	t, err := d.openTarget(ctx, o, from.guest)
	if err != nil {
		return BackupResult{}, err
	}
	defer t.cancel()
	defer j.watch(ctx, t.hasSpace)()
	return taskgroup.UnlessHung(ctx, func() (BackupResult, error) {
		err := d.copyTracked(ctx, j, from, t.set)
		number, bytes := t.set.Made()
		return BackupResult{Capture: from.Description.Capture, Number: number, Bytes: bytes, Stopped: true}, err
	})
}

// Running returns the job that this host is running for a guest.
func (d *Manager) Running(guest string) (hostinfo.DiskJob, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if j := d.jobs[guest]; j != nil {
		return j.currentStatus(), !j.currentStatus().Done
	}
	return hostinfo.DiskJob{}, false
}

// StopBackup aborts the backup of a guest on this host. reason is "" if a user has cancelled it.
func (d *Manager) StopBackup(ctx context.Context, guest, by, reason string) error {
	if j, running := d.Running(guest); running && j.Kind == hostinfo.JobBackup {
		return d.cancel(ctx, guest, by)
	}
	return d.deps.Supervisors.Supervisor(guest).StopBackup(ctx, reason)
}
