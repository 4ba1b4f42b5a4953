package api

import (
	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/guests/dispatch"
	"github.com/pollux-ha/pollux/cluster/operations/conflicts"
	"github.com/pollux-ha/pollux/cluster/operations/origin"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/names"
)

var StartBackup = declare(Declaration{
	Name: "backup", Route: "POST /api/v1/guests/{name}/backup", Summary: "Back up a guest's disks",
	Roles: admins, Overlap: conflicts.Backup, Task: tasks.Backup,
	Audit:   logged("back up", "began to back up", "{guest}[ to {path}][ on {host}]", opinfo.Data|opinfo.Exception|opinfo.Forwarded),
	Aliases: aliases{"backup-series": logged("back up", "began to back up", "{guest}[ to {path}]", opinfo.Data|opinfo.Exception|opinfo.Forwarded)},
}, func(c *call, q *console.BackupRequest, out *console.BackupBegun) (action, error) {
	host, err := c.Control.CheckBackup(c.name, q.Directory, q.Host)
	o := dispatch.Request{Path: q.Directory, NoFreeze: q.NoFreeze, AllowUnencrypted: q.AllowUnencrypted}
	if q.Series {
		c.what = dispatch.BackupSeries
	} else if names.IsObjectPath(q.Directory) {
		return nil, console.Errorf(console.CodeRefused, "%v", backupstore.ErrRawObject)
	} else if c.d.Keyring().Keys().Enabled() {
		return nil, console.Errorf(console.CodeRefused, "%v", backupstore.ErrRawEncrypted)
	}
	if !c.before.Runs() && !q.DryRun { // it runs as a disk job
		o.Job, o.Index = consensus.NewID(), c.d.Node().Applied()
	} else if !q.DryRun {
		out.Task = origin.Of(c.ctx).OperationID
	}
	out.Host, out.Job, c.conflict.Host = host, o.Job, host
	return c.forward(host, o), err
})
