package diskjobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotstore"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
	"github.com/pollux-ha/pollux/storage/space"
)

// countTimeout limits the time spent on measuring the data of disks. Very large disks are therefore underestimated, and
// the job stops if space runs out.
const countTimeout = 10 * time.Second

// openedDisks holds the open disks of an Origin.
type openedDisks struct {
	Found
	disks     map[string]backupstore.Source // by disks.Name
	memory    *snapshotstore.Memory         // nil if there is none
	snapshot  *snapshotstore.Reflink        // nil unless the disks are those of a reflink snapshot
	encrypted bool
	close     func()
	guest     raftstate.Assignment // set if these are a guest's current disks
	standby   *standbyDisks        // set if they are a standby's
	// path is the directory of a backup or snapshot. recordDamage records there the damage that reads have found.
	path         string
	recordDamage func() bool
}

// each calls do for every writable disk, and reports the overall progress to j.
func (o *openedDisks) each(j *job, s raftstate.Spec, do func(i int, from backupstore.Source, progress func(at int64)) error) error {
	var done, all int64
	for _, d := range o.disks {
		all += d.Size()
	}
	for i, d := range s.AllDisks() {
		if d.ReadOnly {
			continue
		}
		from := o.disks[o.sourceName(s, i)]
		if from == nil {
			from = backupstore.Raw{}
		}
		if err := do(i, from, func(at int64) { j.setProgress(done+at, all) }); err != nil {
			return fmt.Errorf("copy %s: %w", disks.Name(s, i), err)
		}
		done += from.Size()
	}
	return nil
}

// copyTo writes the disks into a set, and closes the set.
func (o *openedDisks) copyTo(ctx context.Context, j *job, set *backupstore.Set) error {
	defer set.Close()
	if err := set.Describe(*o.Description); err != nil {
		return err
	}
	j.step("copying the disks")
	return o.each(j, o.Description.Spec, func(i int, disk backupstore.Source, progress func(int64)) error {
		return set.Take(ctx, i, disk, progress)
	})
}

// reportDamage marks a restore point as damaged if reading it has found damage.
func (d *Manager) reportDamage(ctx context.Context, guest string, o *openedDisks) {
	if o.recordDamage != nil && o.recordDamage() {
		d.deps.Catalog.Publish(ctx, guest, o.path)
	}
}

// list finds the backups in the directory of an origin.
func (d *Manager) list(ctx context.Context, from Origin) (Found, error) {
	points, err := d.deps.Catalog.Scan(ctx, from.Guest, from.Directory)
	if err != nil {
		return Found{}, fmt.Errorf("%w: open the directory of the backup: %w", errdefs.ErrRefused, err)
	}
	return Found{Points: points, KnowsPoints: true}, nil
}

// inspect describes what an origin holds.
func (d *Manager) inspect(ctx context.Context, request Request) (Found, error) {
	from := request.From
	f, err := taskgroup.UnlessHung(ctx, func() (f Found, err error) {
		o, err := d.open(from)
		if err != nil {
			return f, err
		}
		defer o.close()
		d.route(o, request)
		f = o.Found
		count, end := context.WithTimeout(ctx, countTimeout)
		defer end()
		why := d.checkReflink(o)
		if f.Reflink = why == nil; why != nil && o.path == "" {
			f.FullCopyReason = why.Error()
		}
		for name, disk := range o.disks {
			var n int64
			if (!f.Reflink || !disks.Shareable(name)) && !o.standby.isOn(name, f.Storage[name]) {
				n, err = backupstore.DataBytes(count, disk)
			}
			if err != nil && count.Err() == nil {
				d.reportDamage(ctx, from.Guest, o)
				return f, err
			}
			if err = d.count(&f, name, uint64(n)); err != nil {
				return f, err
			}
		}
		if f.Restores, err = space.Of(disks.StagingDir(d.deps.Config)); err != nil {
			return f, err
		}
		f.Snapshots, err = space.Of(d.store.Dir())
		return f, err
	})
	if err != nil && !errors.Is(err, errdefs.ErrRefused) {
		err = fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	return f, err
}

// open opens the disks of an origin. A guest's current disks are consistent only while it is held (holdStopped).
func (d *Manager) open(from Origin) (*openedDisks, error) {
	o, err := d.openByName(from)
	if err == nil && from.Point != "" && o.Point != from.Point {
		o.close()
		return nil, fmt.Errorf("restore point %s has been replaced by another one: choose again from the list", textfmt.Shell(from.Point))
	}
	if err == nil && from.Salvage && o.path != "" {
		return o, o.salvage()
	}
	return o, err
}

func (d *Manager) openByName(from Origin) (*openedDisks, error) {
	switch {
	case from.Standby != "":
		return d.describeStandby(from)
	case from.Directory != "":
		dir, err := backupstore.Retry(func() (fsproxy.Target, error) {
			return d.deps.Config.OpenTarget(d.deps.Tasks.Context(), from.Directory)
		})
		if err != nil {
			return nil, fmt.Errorf("open the directory of the backup: %w", err)
		}
		return openBackup(dir, from.Directory, cmp.Or(from.FormerName, from.Guest), from.Backup, d.deps.Keyring.Keys())
	case from.Snapshot != "":
		n, err := d.find(from.Guest, from.Snapshot)
		if err != nil {
			return nil, err
		}
		return d.openSnapshot(n)
	}
	a, err := d.deps.Node.Find(from.Guest)
	if err != nil {
		return nil, err
	}
	return d.openCurrent(a)
}

// find finds a snapshot on this host.
func (d *Manager) find(guest, name string) (hostinfo.Snapshot, error) {
	a, err := d.deps.Node.Find(guest)
	if err != nil {
		return hostinfo.Snapshot{}, err
	}
	all := d.snapshotsOf(a)
	if i := slices.IndexFunc(all, func(n hostinfo.Snapshot) bool { return n.Name == name }); i >= 0 {
		return all[i], nil
	}
	return hostinfo.Snapshot{}, fmt.Errorf("%w: %s has no snapshot %s of the guest", errdefs.ErrRefused, d.deps.Config.Name, textfmt.Shell(name))
}

// openSnapshot opens a snapshot on this host. Its disks are usable even if its memory can't be read.
func (d *Manager) openSnapshot(n hostinfo.Snapshot) (*openedDisks, error) {
	o, err := openOwn(d.store.Path(n), n.FileName())
	if err != nil || !n.Memory {
		return o, err
	}
	o.Memory, o.Time = true, n.Time
	if m, err := snapshotstore.OpenMemory(d.store.Path(n)); err == nil {
		files := o.close
		o.memory, o.MemoryBytes, o.close = m, uint64(m.Bytes), func() { files(); m.Close() }
	}
	return o, nil
}

// openOwn opens the backup in one of the daemon's own directories.
func openOwn(path, guest string) (*openedDisks, error) {
	dir, err := fsproxy.OpenLocal(path)
	if err != nil {
		return nil, err
	}
	o, err := openBackup(dir, path, guest, 0, encryption.Keys{})
	if err == nil {
		o.Backup = 0 // the number is meaningless here
	}
	return o, err
}

// openBackup opens a backup in the directory at path. dir is closed with the result.
func openBackup(dir fsproxy.Dir, path, guest string, number int, keys encryption.Keys) (*openedDisks, error) {
	if snapshotstore.IsReflink(dir) && number <= 1 {
		return openReflink(dir, path, guest)
	}
	w, err := backupstore.OpenBackup(dir, guest, number, keys)
	if err != nil {
		dir.Close()
		return nil, err
	}
	o := newOpenedDisks(Found{Backup: w.Number, Time: w.Time, Description: w.Description, Point: w.ID(path)}, func() { w.Close(); dir.Close() })
	o.path, o.recordDamage = path, func() bool { return w.RecordDamage(dir) }
	for name, c := range w.Disks {
		o.add(name, c)
		o.encrypted = o.encrypted || c.Encrypted()
	}
	return o, nil
}

func newOpenedDisks(f Found, end func()) *openedDisks {
	f.Disks, f.KnowsPoints = map[string]uint64{}, true
	return &openedDisks{Found: f, disks: map[string]backupstore.Source{}, close: end}
}

func (o *openedDisks) add(name string, disk backupstore.Source) {
	o.disks[name], o.Disks[name] = disk, uint64(disk.Size())
}

// openCurrent opens this host's copy of a guest's disks.
func (d *Manager) openCurrent(a raftstate.Assignment) (*openedDisks, error) {
	if !a.Runs() {
		if why := (reconcile.View{Host: d.deps.Config.Name, Guest: a, Disk: disks.Read(d.deps.Config, a)}).StartBlocker(); why != "" {
			return nil, fmt.Errorf("%w: the guest's disks on %s are not known to be its newest: %s", errdefs.ErrRefused, d.deps.Config.Name, why)
		}
	}
	var files []fsproxy.File
	about := d.describe(a)
	o := newOpenedDisks(Found{Description: &about}, func() {
		for _, f := range files {
			f.Close()
		}
	})
	o.guest = a
	for i, disk := range a.Spec.AllDisks() {
		if disk.ReadOnly {
			continue
		}
		raw, err := disks.Open(d.deps.Config, a, i)
		if err == nil && raw.File != nil {
			if files = append(files, raw.File); !a.Runs() {
				err = raw.File.Sync() // an image may just have been put there
			}
		}
		if err != nil {
			o.close()
			return nil, err
		}
		o.add(disks.Name(a.Spec, i), raw)
	}
	o.routeTo(a.Spec)
	return o, nil
}

// hold keeps a stopped guest from starting on this host, and waits until its last process here has exited.
func (d *Manager) hold(ctx context.Context, j *job, guest string) (release func(), err error) {
	if j.held {
		return func() {}, nil
	}
	j.step("waiting for the disks of " + guest)
	release, err = d.deps.Supervisors.Hold(ctx, guest, Busy(j.currentStatus()).Error())
	if err != nil {
		return nil, err
	}
	defer j.watch(ctx, func() error {
		if a, exists := d.deps.Node.Guest(guest); exists && slices.ContainsFunc(a.ProcessIDs(), func(p raftstate.ProcessID) bool { return !a.IsGone(p) }) {
			return errStarted
		}
		return nil
	})()
	if err := d.deps.Supervisors.WaitQuiet(ctx, guest); err != nil {
		release()
		return nil, err
	}
	return release, nil
}

var errStarted = errors.New("the guest was started meanwhile")

// holdStopped opens the disks of a stopped guest, which can't start on this host until they are closed.
func (d *Manager) holdStopped(ctx context.Context, j *job, guest string) (o *openedDisks, err error) {
	release, err := d.hold(ctx, j, guest)
	if err != nil {
		return nil, err
	}
	began := time.Now().UTC()
	a, err := d.deps.Node.ReadGuest(ctx, guest) // it may have been started elsewhere while this host was cut off
	if err != nil {
		err = cmp.Or(context.Cause(ctx), d.unconfirmed(err))
	} else if a.Runs() {
		err = errStarted
	}
	if err == nil {
		o, err = d.openCurrent(a)
	}
	if err != nil {
		release()
		return nil, err
	}
	o.Description.Capture = d.now(a, hostinfo.WasStopped)
	if o.Description.Time = began; a.Suspended.Active() {
		o.Description.GuestState = hostinfo.WasRunning
	}
	files := o.close
	o.close = func() { files(); release() }
	return o, nil
}

// openSource opens the disks of a job's origin as of one point in time.
func (d *Manager) openSource(ctx context.Context, j *job) (*openedDisks, error) {
	if j.From.Standby != "" {
		return d.takeStandby(ctx, j)
	}
	if j.From.Directory != "" || j.From.Snapshot != "" {
		return d.open(j.From)
	}
	a, err := d.deps.Node.Find(j.From.Guest)
	if err != nil {
		return nil, err
	}
	if !a.Runs() {
		return d.holdStopped(ctx, j, a.Guest)
	}
	dir, err := d.store.Begin()
	if err != nil {
		return nil, err
	}
	var o *openedDisks
	if _, err = d.backUp(ctx, j, a.Guest, dir, nil, nil); err == nil {
		o, err = openOwn(dir, a.Guest)
	}
	if err != nil {
		return nil, errors.Join(err, snapshotstore.Discard(dir))
	}
	files := o.close
	o.close = func() { files(); _ = snapshotstore.Discard(dir) } // the next daemon removes what is left
	return o, nil
}
