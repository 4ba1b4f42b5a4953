package api

import (
	"net/http"

	"github.com/pollux-ha/pollux/cluster/guests"
	"github.com/pollux-ha/pollux/cluster/guests/restores"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/judge/activity"
	"github.com/pollux-ha/pollux/cluster/judge/overlap"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/base/names"
)

var MoveDisk = declare(Declaration{
	Name: hostinfo.JobMoveDisk, Route: "POST /api/v1/guests/{name}/move-disk", Summary: "Move a stopped guest's disk to another storage",
	Roles: admins, Level: 5, Overlap: overlap.Restore, Task: activity.Disks,
	Audit:   logged("move", "began to move", "disk[ {disk}] of {guest}[ to storage {storage}]", 0),
	Aliases: aliases{string(pact.SetStorage): logged("change", "changed", "the storage of a disk of {guest}", 0)},
}, func(c *call, q *console.MoveDiskRequest, out *console.DiskJobBegun) (action, error) {
	if err := invalid(names.Storage(q.Storage)); err != nil {
		return nil, err
	}
	return c.diskJob(out, guests.Wish{Order: restores.Order{
		Kind: hostinfo.JobMoveDisk, Guest: c.name, From: restores.Origin{Guest: c.name}, Disk: q.Disk, Storage: q.Storage, Operator: q.Operator,
	}})
})

func (s *Server) storage(r *http.Request) (any, error) {
	return console.StorageList(s.d.Guests().Hosts.Storage(r.Context())), nil
}
