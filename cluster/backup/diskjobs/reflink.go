package diskjobs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotstore"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/fsproxy"
	"github.com/pollux-ha/pollux/storage/reflink"
)

// reflinkLevel is the cluster level from which no host can go back to a version that does not read reflink snapshots.
const reflinkLevel = 4

// checkReflink returns why a snapshot, clone or restore of these disks has to be a full copy.
func (d *Manager) checkReflink(o *openedDisks) error {
	if o.standby != nil {
		return errors.New("the source is a standby")
	}
	for _, name := range slices.Sorted(maps.Keys(o.disks)) {
		raw, isRaw := o.disks[name].(backupstore.Raw)
		if !isRaw {
			return errors.New("the source is not a reflink snapshot")
		}
		if raw.File != nil && raw.Local() == nil {
			return errors.New("the source is in a backup directory")
		}
		dirs := []string{d.store.Dir(), disks.StagingDir(d.deps.Config)}
		if o.Storage[name] != "" {
			dir, err := d.deps.Config.StorageDir(o.Storage[name])
			if err != nil {
				return err
			}
			dirs = []string{dir}
		} else if len(o.Storage) > 0 && !disks.Shareable(name) {
			continue
		}
		for _, dir := range dirs {
			if _, err := os.Stat(dir); err != nil {
				dir = filepath.Dir(dir)
			}
			if !reflink.Supported(dir) {
				return fmt.Errorf("%s is not on XFS or Btrfs", dir)
			}
			if raw.File == nil || !disks.Shareable(name) {
				continue
			}
			if err := reflink.Check(raw.Local(), dir); err != nil {
				return fmt.Errorf("%s can't be reflinked: %w", name, err)
			}
		}
	}
	if len(o.disks) == 0 {
		return errors.New("the guest has no writable disk")
	}
	if d.deps.Node.CheckLevel(reflinkLevel) != nil {
		return errors.New("a member of the cluster runs an earlier version")
	}
	if o.guest.Runs() {
		if p, err := d.deps.Supervisors.Supervisor(o.guest.Guest).CopyHolder(); err == nil && !p.Supports(ipc.CapBackupReflink) {
			return errors.New("the guest's process runs an earlier version (`pollux guest renew` upgrades it)")
		}
	}
	return nil
}

// beginCapture creates the files for a running guest in one of the daemon's own directories, as reflinks if possible.
func (d *Manager) beginCapture(c *capture, dir string) (set *backupstore.Set, release func(), err error) {
	a := c.began
	from, err := d.openCurrent(a)
	if err == nil && d.checkReflink(from) == nil && c.process.Supports(ipc.CapBackupReflink) {
		if set, err = d.beginReflink(dir, a, from); err == nil {
			c.reflink = true
			return set, from.close, nil
		}
		from.close()
		return nil, nil, err
	}
	if err == nil {
		from.close()
	}
	set, err = d.beginSet(dir, a)
	return set, func() {}, err
}

func (d *Manager) beginReflink(dir string, a raftstate.Assignment, from *openedDisks) (*backupstore.Set, error) {
	sources := make([]backupstore.CloneSource, len(a.Spec.AllDisks()))
	for i := range sources {
		name := disks.Name(a.Spec, i)
		raw, writable := from.disks[name].(backupstore.Raw)
		if writable && raw.File == nil {
			return nil, errDisksChanged
		}
		sources[i] = backupstore.CloneSource{File: raw.Local(), Copy: !disks.Shareable(name)}
	}
	if err := d.placeSnapshot(dir, a, ".raw", func(series string) string { return backupstore.PartialName(series + ".raw") }); err != nil {
		return nil, err
	}
	root, err := fsproxy.OpenLocal(dir)
	if err != nil {
		return nil, err
	}
	return backupstore.BeginReflink(root, supervisor.Series(a.Guest, a.Spec), sources)
}

// reflinkTo writes a reflink snapshot of a stopped guest.
func (d *Manager) reflinkTo(ctx context.Context, j *job, o *openedDisks, dir string) error {
	a := o.guest
	if err := d.placeSnapshot(dir, a, ".raw", func(series string) string { return series + ".raw" }); err != nil {
		return err
	}
	j.step("cloning the disks")
	err := o.each(j, a.Spec, func(i int, disk backupstore.Source, progress func(int64)) error {
		return disks.Create(ctx, filepath.Join(dir, supervisor.Series(a.Guest, a.Spec)[i]+".raw"), a.Spec, i, disk, progress)
	})
	if err != nil {
		return err
	}
	return snapshotstore.WriteManifest(dir, a.Guest, *o.Description)
}

// openReflink is openBackup for a reflink snapshot.
func openReflink(dir fsproxy.Dir, path, guest string) (*openedDisks, error) {
	r, err := snapshotstore.OpenReflink(dir, guest)
	if err != nil {
		dir.Close()
		return nil, err
	}
	o := newOpenedDisks(Found{Backup: 1, Time: r.Description.Time, Description: &r.Description, Point: r.ID(path)}, func() { r.Close(); dir.Close() })
	o.path, o.snapshot = path, r
	for name, disk := range r.Disks {
		o.add(name, disk)
	}
	return o, nil
}

// verifySource reads a reflink snapshot before it is restored, if it is suspect or has to be copied anyway.
func (d *Manager) verifySource(ctx context.Context, j *job, from *openedDisks) error {
	if from.snapshot == nil || !from.snapshot.Suspect() && d.checkReflink(from) == nil {
		return nil
	}
	j.step("verifying the snapshot")
	_, err := from.snapshot.Check(ctx, j.setProgress)
	if errors.Is(err, backupstore.ErrDamaged) {
		d.deps.Catalog.Publish(ctx, j.From.Guest, from.path)
	}
	return err
}
