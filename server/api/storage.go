package api

import (
	"fmt"
	"net/http"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/cluster/guests"
	"github.com/pollux-ha/pollux/cluster/guests/volumes"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/operations/conflicts"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/names"
)

var MoveDisk = declare(Declaration{
	Name: hostinfo.JobMoveDisk, Route: "POST /api/v1/guests/{name}/move-disk", Summary: "Move a stopped guest's disk to another storage",
	Roles: admins, Level: 5, Overlap: conflicts.Restore, Task: tasks.Disks,
	Audit:   logged("move", "began to move", "disk[ {disk}] of {guest}[ to storage {storage}]", 0),
	Aliases: aliases{string(raftstate.SetStorage): logged("change", "changed", "the storage of a disk of {guest}", 0)},
}, func(c *call, q *console.MoveDiskRequest, out *console.DiskJobBegun) (action, error) {
	if err := invalid(names.Storage(q.Storage)); err != nil {
		return nil, err
	}
	return c.diskJob(out, guests.RestoreOptions{Request: diskjobs.Request{
		Kind: hostinfo.JobMoveDisk, Guest: c.name, From: diskjobs.Origin{Guest: c.name}, Disk: q.Disk, Storage: q.Storage, Operator: q.Operator,
	}})
})

var PurgeStorage = declare(Declaration{
	Name: string(volumes.Purge), Route: "POST /api/v1/members/{name}/purge-storage", Summary: "Delete the volumes on a host's storage that no guest or snapshot owns",
	Roles: admins, Level: 6, Confirm: "deleting unowned volumes",
	Audit: logged("purge", "purged", "unowned volumes[ from storage {storage}][ on {host}]", opinfo.Exception),
}, func(c *call, q *console.PurgeStorageRequest, out *console.StorageChange) (action, error) {
	if len(q.Files) > console.MaxPurgeFiles {
		return nil, invalid(fmt.Errorf("%d files are named, and the limit is %d: name none to purge all", len(q.Files), console.MaxPurgeFiles))
	}
	return c.changeStorage(volumes.Request{Operation: volumes.Purge, Storage: q.Storage, Files: q.Files, Operator: q.Operator}, out)
})

var ForgetStorage = declare(Declaration{
	Name: string(volumes.Forget), Route: "POST /api/v1/members/{name}/forget-storage", Summary: "Give up a host's storage that is gone for good",
	Roles: admins, Level: 6, Confirm: "giving up a storage",
	Audit: logged("give up", "gave up", "a storage[ {storage}][ on {host}]", opinfo.Exception),
}, func(c *call, q *console.ForgetStorageRequest, out *console.StorageChange) (action, error) {
	return c.changeStorage(volumes.Request{Operation: volumes.Forget, Storage: q.Storage, Operator: q.Operator}, out)
})

var PurgeDeleted = declare(Declaration{
	Name: string(volumes.PurgeDeleted), Route: "POST /api/v1/members/{name}/purge-deleted", Summary: "Delete the disks and snapshots that a deleted guest has left on a host",
	Roles: admins, Level: 6, Confirm: "purging a deleted guest",
	Audit: logged("purge", "purged", "the files of a deleted guest[, {name},][ on {host}]", opinfo.Exception),
}, func(c *call, q *console.PurgeDeletedRequest, out *console.StorageChange) (action, error) {
	if err := invalid(errdefs.At("guest", names.Guest(q.Guest))); err != nil {
		return nil, err
	}
	return c.changeStorage(volumes.Request{Operation: volumes.PurgeDeleted, Guest: q.Guest, Operator: q.Operator}, out)
})

// changeStorage checks a request by a dry run on its host.
func (c *call) changeStorage(r volumes.Request, out *console.StorageChange) (_ action, err error) {
	if err := invalid(names.Storage(r.Storage)); err != nil && r.Operation != volumes.PurgeDeleted {
		return nil, err
	}
	r.DryRun = true
	*out, err = c.Volumes.Run(c.ctx, c.name, r)
	return func() error {
		if err = c.record("", r.Detail(c.name, *out)); err == nil {
			r.DryRun = false
			*out, err = c.Volumes.Run(c.ctx, c.name, r)
		}
		return err
	}, err
}

func (s *Server) storage(r *http.Request) (any, error) {
	return console.StorageList(s.d.Guests().Hosts.Storage(r.Context())), nil
}
