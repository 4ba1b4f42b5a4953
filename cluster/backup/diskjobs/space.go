package diskjobs

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/space"
	"github.com/pollux-ha/pollux/storage/volume"
)

// checkSpace returns an error if a job must stop writing into a directory, or to the volumes in it.
func checkSpace(dir string) error {
	dirs := map[string]bool{dir: true}
	for _, v := range volume.In(dir) {
		dirs[v.Root] = volume.CheckMounted(v.Root) == nil
	}
	for dir, mounted := range dirs {
		b, err := space.Of(dir)
		if err = cmp.Or(err, b.Exhausted()); err != nil && mounted {
			return err
		}
	}
	return nil
}

// claim takes space from the budgets for a file or directory that the job writes, and stops the job at their reserve.
func (j *job) claim(ctx context.Context, needs space.Needs, path string) (release func(), err error) {
	var claims []*space.Claim
	ctx, release = context.WithCancel(ctx)
	closeAll := func() {
		for _, c := range claims {
			c.Close()
		}
	}
	for _, n := range needs {
		c, err := space.Open(n.Path)
		if err == nil {
			claims, err = append(claims, c), c.Take(n.Bytes)
		}
		if err != nil {
			release()
			closeAll()
			return nil, err
		}
	}
	go func() {
		defer closeAll()
		for throttle.Sleep(ctx, watchInterval) {
			used := space.Used(path)
			for i, n := range needs {
				claims[i].Set(n.Bytes - min(n.Bytes, used[n.Device]))
				if err := claims[i].Check(); err != nil && ctx.Err() == nil {
					j.stop(err)
				}
			}
		}
	}()
	return release, nil
}

// routeTo directs copies of the disks to the storage that a spec names.
func (o *openedDisks) routeTo(s raftstate.Spec) {
	o.Storage = map[string]string{}
	for i, d := range s.AllDisks() {
		if name := o.sourceName(s, i); d.OnNamedStorage() && name != "" {
			o.Storage[name] = d.Storage
		}
	}
}

// route chooses the storage for the guest of a request. A new guest gets the default in place of a storage that this
// host lacks, so that a restore at another site does not fail for that reason.
func (d *Manager) route(from *openedDisks, o Request) {
	if a, exists := d.deps.Node.Guest(o.Guest); exists || from.Description == nil {
		from.routeTo(a.Spec)
		return
	}
	s := from.Description.Spec.Clone()
	for i := range s.Disks {
		if disk := &s.Disks[i]; o.Storage != "" {
			disk.SetStorage(o.Storage)
		} else if to, mapped := o.StorageMap[disk.StorageName()]; mapped {
			disk.SetStorage(to)
		} else if disk.OnNamedStorage() && d.deps.Config.Storage[disk.Storage] == "" {
			from.Warnings = append(from.Warnings, fmt.Sprintf("%s has no storage %s, so disk %d goes to its default storage", d.deps.Config.Name, textfmt.Shell(disk.Storage), i))
			disk.Storage = ""
		}
	}
	from.routeTo(s)
}

// count adds the size of a disk's copy to the needs of its target storage.
func (d *Manager) count(f *Found, disk string, bytes uint64) error {
	if f.Storage[disk] == "" {
		f.DataBytes += bytes
		return nil
	}
	dir, err := d.deps.Config.StorageDir(f.Storage[disk])
	if err != nil {
		return err
	}
	b, err := space.Of(dir)
	f.Named = f.Named.With(space.Need{Budget: b, Bytes: bytes})
	return err
}

// placeSnapshot creates the volumes of a snapshot, each on the storage of its disk. file names the link for a series.
func (d *Manager) placeSnapshot(dir string, a raftstate.Assignment, ext string, file func(series string) string) error {
	series := supervisor.Series(a.Guest, a.Spec)
	for i, disk := range a.Spec.AllDisks() {
		v := volume.Volume{Area: volume.Snapshots, Folder: a.Guest, Name: disks.Name(a.Spec, i) + ext}
		if err := disks.NewVolume(d.deps.Config, filepath.Join(dir, file(series[i])), disk, v); err != nil {
			return err
		}
	}
	return nil
}
