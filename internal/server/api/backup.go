package api

import (
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/guests/orders"
	"github.com/pollux-ha/pollux/cluster/host/backups"
	"github.com/pollux-ha/pollux/cluster/judge/activity"
	"github.com/pollux-ha/pollux/cluster/judge/overlap"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/base/opinfo"
	"github.com/pollux-ha/pollux/internal/base/origin"
)

var StartBackup = declare(Declaration{
	Name: "backup", Route: "POST /api/v1/guests/{name}/backup", Summary: "Back up a guest's disks",
	Roles: admins, Overlap: overlap.Backup, Task: activity.Backup,
	Audit:   logged("back up", "began to back up", "{guest}[ to {path}][ on {host}]", opinfo.Data|opinfo.Exception|opinfo.Forwarded),
	Aliases: aliases{"backup-series": logged("back up", "began to back up", "{guest}[ to {path}]", opinfo.Data|opinfo.Exception|opinfo.Forwarded)},
}, func(c *call, q *console.BackupRequest, out *console.BackupBegun) (action, error) {
	host, err := c.Control.CheckBackup(c.name, q.Directory, q.Host)
	o := orders.Order{Path: q.Directory, NoFreeze: q.NoFreeze, AllowUnencrypted: q.AllowUnencrypted}
	if q.Series {
		c.what = orders.BackupSeries
	} else if c.d.Keyring().Keys().Enabled() {
		return nil, console.Errorf(console.CodeRefused, "%v", backups.ErrRawEncrypted)
	}
	if !c.before.Runs() && !q.DryRun { // it runs as a disk job
		o.Job, o.Index = consensus.NewID(), c.d.Node().Applied()
	} else if !q.DryRun {
		out.Task = origin.Of(c.ctx).Order
	}
	out.Host, out.Job, c.conflict.Host = host, o.Job, host
	return c.forward(host, o), err
})
