package diskjobs

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/catalog"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotstore"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// resultTimeout limits the wait for a process to report the result of a copy.
const resultTimeout = 10 * time.Second

// Snapshots returns the snapshots for this host's status.
func (d *Manager) Snapshots() []hostinfo.Snapshot { return d.snapshotStore().Report() }

// snapshotStore returns the store, with the snapshots of renamed guests under their current names.
func (d *Manager) snapshotStore() *snapshotstore.Store {
	if d.deps.Node != nil {
		for _, a := range d.deps.Node.Renamed() {
			d.store.Rename(a.Created, a.Guest)
		}
	}
	return d.store
}

// Entries returns all snapshots on this host. The result is read-only.
func (d *Manager) Entries() []*snapshotstore.Entry { return d.snapshotStore().All() }

// AllSnapshots returns the snapshots of one guest on this host.
func (d *Manager) AllSnapshots(guest string) (all []hostinfo.Snapshot) {
	for _, e := range d.Entries() {
		if e.Guest == guest {
			all = append(all, e.Snapshot)
		}
	}
	return all
}

func (d *Manager) snapshotsOf(a raftstate.Assignment) []hostinfo.Snapshot {
	return hostinfo.SnapshotsOf(d.AllSnapshots(a.Guest), a.Guest, a.Created)
}

// CheckAdd returns an error if host can't store a new snapshot with this name, given the guest's other snapshots. See
// snapshotstore.Frequent.
func CheckAdd(others []hostinfo.Snapshot, host, name string, frequent bool) error {
	here, limit := 0, snapshotstore.MaxSnapshots
	if frequent {
		limit = snapshotstore.MaxFrequent
	}
	for _, n := range others {
		if n.Name == name {
			return fmt.Errorf("the guest has a snapshot %s already, on %s: choose another name, or delete that one", textfmt.Shell(name), n.Host)
		}
		if n.Host == host && !n.Undo && snapshotstore.Frequent(n) == frequent {
			here++
		}
	}
	if here >= limit {
		return fmt.Errorf("%s has reached the limit of %d snapshots of the guest: delete one", host, here)
	}
	return nil
}

// snapshot saves a guest's current disks, and its memory if requested.
func (d *Manager) snapshot(ctx context.Context, j *job) error {
	a, err := d.deps.Node.Find(j.Guest)
	if err != nil {
		return err
	}
	if err := CheckAdd(d.snapshotsOf(a), d.deps.Config.Name, j.Snapshot, j.frequent); err != nil && !j.undo {
		return err
	}
	dir, err := d.store.Begin()
	if err != nil {
		return err
	}
	defer func() { _ = snapshotstore.Discard(dir) }() // the next daemon removes what is left
	release, err := j.claim(ctx, j.Needs, dir)
	if err != nil {
		return err
	}
	defer release()
	n := hostinfo.Snapshot{Name: j.Snapshot, Guest: a.Guest, Created: a.Created, Note: j.Note, Planned: j.planned, Undo: j.undo}
	if err = d.writeSnapshot(ctx, j, a, dir, &n); err == nil {
		err = j.commit(ctx)
	}
	if err != nil {
		return err
	}
	if j.undo {
		n.Expires = time.Now().UTC().Add(UndoRetention)
	} else if j.Keep > 0 {
		n.Expires = n.Time.Add(j.Keep)
	}
	if _, err = d.store.Keep(dir, n); err == nil {
		d.deps.Catalog.Publish(d.deps.Tasks.Context(), n.Guest, d.store.Path(n))
	}
	return err
}

// writeSnapshot writes the files of a snapshot into a directory, and dates it.
func (d *Manager) writeSnapshot(ctx context.Context, j *job, a raftstate.Assignment, dir string, n *hostinfo.Snapshot) (err error) {
	var c restorepoint.Capture
	switch {
	// No freeze: unwritten data is saved with the memory, and the guest would be restored frozen.
	case j.Memory:
		return d.backUpWithMemory(ctx, j, a, dir, n)
	case a.Runs():
		f := d.newFreeze(a.Guest, j.Operator, j.NoFreeze)
		if c, err = d.backUp(ctx, j, a.Guest, dir, f, nil); f != nil && f.err != nil {
			n.NotFrozen = f.err.Error()
		}
	default:
		c, err = d.backUpStopped(ctx, j, dir)
	}
	n.Time, n.State = c.Time, c.GuestState
	return err
}

// locations returns the catalog locations of this host's snapshots.
func (d *Manager) locations() (all []catalog.Location) {
	entries := d.store.All()
	all = slices.Grow(all, len(entries))
	for _, e := range entries {
		all = append(all, catalog.Location{Guest: e.FileName(), Directory: e.Dir, Snapshot: &e.Snapshot})
	}
	return all
}

// beginSet starts the backup of a guest in an empty directory that the daemon owns.
func (d *Manager) beginSet(dir string, a raftstate.Assignment) (*backupstore.Set, error) {
	if err := d.placeSnapshot(dir, a, ".qcow2", backupstore.PartialName); err != nil {
		return nil, err
	}
	root, err := fsproxy.OpenLocal(dir)
	if err != nil {
		return nil, err
	}
	return backupstore.Begin(root, supervisor.Series(a.Guest, a.Spec))
}

// backUpStopped writes a backup of a stopped guest into a directory.
func (d *Manager) backUpStopped(ctx context.Context, j *job, dir string) (none restorepoint.Capture, err error) {
	from, err := d.holdStopped(ctx, j, j.Guest)
	if err != nil {
		return none, err
	}
	defer from.close()
	defer j.watch(ctx, func() error { return checkSpace(dir) })()
	from.noteDamage()
	if d.checkReflink(from) == nil {
		return from.Description.Capture, d.reflinkTo(ctx, j, from, dir)
	}
	set, err := d.beginSet(dir, from.guest)
	if err != nil {
		return none, err
	}
	return from.Description.Capture, from.copyTo(ctx, j, set)
}

// backUp has the process with this host's copy of a running guest write a backup into a directory. f and m may be nil.
func (d *Manager) backUp(ctx context.Context, j *job, guest, dir string, f *freeze, m *memory) (none restorepoint.Capture, err error) {
	c, err := d.newCapture(ctx, guest, f)
	if err != nil {
		return none, err
	}
	set, release, err := d.beginCapture(c, dir)
	if err == nil {
		defer release()
		err = c.start(set, dir, m)
	}
	if err != nil {
		return none, err
	}
	j.step("copying the disks of the running guest")
	err = c.receive(ctx, func() error {
		if _, s, _ := c.process.LastReport(); s.Backup != nil && s.Backup.Path == dir {
			j.setProgress(s.Backup.Bytes, s.Backup.Of)
		}
		return checkSpace(dir)
	})
	if err == nil && c.reflink {
		about := d.describe(c.dated)
		about.Capture, about.Suspect = c.Capture, c.set.Suspect()
		err = snapshotstore.WriteManifest(dir, guest, about)
	}
	return c.Capture, err
}
