package restorepoints

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/console"
)

// The operations that copy the guest's disks, or delete a copy.
var (
	backupPrimary    = &operation{name: "backup on primary", do: func(c *call) error { return c.backup(c.before.Primary) }}
	backupReplica    = &operation{name: "backup on replica", do: func(c *call) error { return c.backup(c.before.Replica) }}
	plannedBackup    = &operation{name: "backup by plan", do: (*call).runPlan}
	growDuringBackup = &operation{name: "grow disk during backup", group: hardware, do: (*call).growDuringBackup}
	snapshot         = &operation{name: "snapshot", do: func(c *call) error {
		return c.snapshot(console.SnapshotRequest{Snapshot: fmt.Sprint("disks-", c.number), Host: pick(c.random, "", c.before.Primary, c.before.Replica)})
	}}
	memorySnapshot = &operation{name: "snapshot with memory", needs: notMirrored, do: func(c *call) error {
		return c.snapshot(console.SnapshotRequest{Snapshot: fmt.Sprint("memory-", c.number), Memory: true})
	}}
	deleteSnapshot = &operation{name: "delete snapshot", needs: func(r *run) bool { return slices.ContainsFunc(r.points, isSnapshot) }, do: (*call).deleteSnapshot}
	clone          = &operation{name: "clone", do: (*call).clone}
)

func failure(message string) error {
	if message == "" {
		return nil
	}
	return errors.New(message)
}

func (c *call) awaitJob(job *console.DiskJobBegun, err error) error {
	if err != nil {
		return err
	}
	return poll(c.ctx, func() (bool, error) {
		jobs, err := c.api(job.Host).DiskJobs(c.ctx)
		i := slices.IndexFunc(jobs, func(j console.DiskJob) bool { return j.ID == job.ID })
		if i < 0 {
			return true, cmp.Or(err, errors.New("the job is gone"))
		}
		return jobs[i].Done, failure(jobs[i].Error)
	})
}

// backup has both hosts add to one series, which changes now and then to keep chains short.
func (c *call) backup(host string) error {
	series := "manual-"
	if host == "" { // only the directory distinguishes two backups on one host
		series = "any-host-"
	}
	return c.backupTo(c.directory(fmt.Sprint(series, c.number/25)), host)
}

func (c *call) backupTo(dir, host string) error {
	c.made = func(p console.RestorePoint) bool { return p.Directory == dir }
	begun, err := c.client.Backup(c.ctx, guest, console.BackupRequest{Directory: dir, Series: true, Host: host})
	if err != nil {
		return err
	}
	if begun.Job != "" {
		return c.awaitJob(&console.DiskJobBegun{ID: begun.Job, Host: begun.Host}, nil)
	}
	return poll(c.ctx, func() (bool, error) {
		g, err := c.api(begun.Host).Guest(c.ctx, guest)
		if err != nil {
			return true, err
		}
		b := process(g, begun.Host).BackupInto(dir)
		if b == nil {
			return true, errors.New("the backup's status is gone")
		}
		return b.Done, failure(b.Error)
	})
}

// growDuringBackup succeeds if the growth was acknowledged while the ballast was being copied, or made the backup fail.
func (c *call) growDuringBackup() error {
	dir, done := c.directory(fmt.Sprint("ballast-", c.number)), make(chan error, 1)
	go func() { done <- c.backupTo(dir, "") }()
	copying := func() bool { // the ballast has a directory for its packs, and its index is still empty
		_, begun := os.Stat(filepath.Join(dir, guest+"-disk2.packs"))
		index, err := os.Stat(filepath.Join(dir, guest+"-disk2.partial"))
		return begun == nil && err == nil && index.Size() == 0
	}
	for !copying() && len(done) == 0 {
		time.Sleep(time.Millisecond)
	}
	err := grow.do(c)
	inTime := copying()
	if failed := <-done; failed != nil {
		c.logf("  backup: %v", failed)
		c.made = nil
	} else if !inTime {
		return errors.New("the backup was faster")
	}
	return err
}

func (c *call) runPlan() error {
	c.made = planned
	before, err := c.client.RunBackupPlan(c.ctx, guest, console.BackupOrder{})
	if err != nil {
		return err
	}
	return poll(c.ctx, func() (bool, error) {
		g, err := c.client.Guest(c.ctx, guest)
		if err != nil {
			return true, err
		}
		b := g.Backups
		if b.Failure != nil && (before.Failure == nil || b.Failure.At.After(before.Failure.At)) {
			return true, errors.New(b.Failure.Error)
		}
		return !b.Wanted, nil
	})
}

func (c *call) snapshot(request console.SnapshotRequest) error {
	c.made = func(p console.RestorePoint) bool { return p.Name == request.Snapshot && p.Memory == request.Memory }
	return c.awaitJob(c.client.Snapshot(c.ctx, guest, request))
}

func isSnapshot(p *point) bool { return p.Kind == restorepoint.Snapshot }

// deleteSnapshot deletes more than one if there are many, to stay below the limit for a host.
func (c *call) deleteSnapshot() (err error) {
	all := filter(c.points, isSnapshot)
	for _, i := range c.random.Perm(len(all))[:1+len(all)/8] {
		all[i].deleted = true
		err = errors.Join(err, errorOf(c.client.DeleteSnapshot(c.ctx, guest, console.DeleteSnapshotRequest{Snapshot: all[i].Name})))
	}
	return err
}

func (c *call) clone() error {
	name := fmt.Sprint("clone-", c.number)
	c.settled = func() {
		if c.err == nil {
			c.checkClone(name)
		}
		c.api(witness).Delete(c.t.Context(), name, console.DeleteRequest{Confirm: name}) // a leftover does no harm
	}
	return c.awaitJob(c.client.Clone(c.ctx, guest, console.RestoreRequest{As: name, Isolated: true}))
}

// checkClone accepts the disks of any point in time since the request, because a clone states no time.
func (c *call) checkClone(name string) {
	var g *console.Guest
	c.eventually(func(ctx context.Context) (err error) {
		g, err = c.api(witness).Guest(ctx, name)
		return err
	})
	got, err := c.readDisks("raw", len(g.Spec.Disks), func(disk int) string {
		return filepath.Join(c.Node(g.CurrentDisk).Config.GuestDir(name), g.Spec.DiskID(disk).Name()+".raw")
	})
	c.must(err)
	for at, end := c.began, time.Now(); at.Before(end); at = at.Add(time.Millisecond) {
		if c.model.check(got, at, false) == nil {
			return
		}
	}
	c.t.Fatalf("%s: %v", name, c.model.check(got, c.began, false))
}
