package api

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/backup/backupjobs"
	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/guests/dispatch"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

var SetBackupPlan = declare(Declaration{
	Name: "set-backup-plan", Route: "POST /api/v1/guests/{name}/backup-plan", Summary: "Set a guest's backup plan",
	Roles: admins, Level: 3,
	Audit: logged("set", "set", "the backup plan of {guest}", opinfo.Data),
	replaces: guestResource("", backupplan.PlanKind, func(g *console.Guest) string {
		b := cmp.Or(g.Backups, &console.Backups{})
		return revisionOf(g.Assignment.Created, b.Plan, b.Policy)
	}, func(g *console.Guest, _ any) any {
		if b := g.Backups; b != nil && b.Plan != nil && b.Policy == "" {
			return b.Plan
		}
		return nil
	}),
}, func(c *call, q *console.SetBackupPlanRequest, b *console.Backups) (action, error) {
	plan, err := c.Backups.Supported(q.BackupPlan).Complete()
	if err != nil {
		return nil, invalid(err)
	}
	now, state := time.Now(), c.Backups.State(&c.before)
	old := state.Plan
	state = state.With(state.Replaced(plan, now))
	effect := c.retentionEffect(backupjobs.Change{Guest: &c.before, Old: old, Next: state.Plan})
	if old != nil && (old.Policy == "" || plan.LockSeconds < old.LockSeconds) { // otherwise the policy's backups are held
		if err := c.checkShorterPlan(c.name, "guest "+c.name, old.Plan, q.BackupPlan, q.AllowDeletion, &effect); err != nil {
			return nil, err
		}
	}
	if *b = *state.Status(now, nil); effect.Warnings != nil {
		b.Change = &effect
	}
	// Explicitly lowering only a count of recent backups needs no confirmation, which released clients could not give.
	allowed := q.AllowDeletion || q.Keep != 0 && !state.HadCalendar && (old == nil || old.Policy == "")
	if err := cmp.Or(c.d.Node().CheckLevel(plan.Level()), c.checkDeletion(effect, allowed)); err != nil {
		return nil, err
	}
	if err := c.Backups.CheckPlan(c.ctx, &c.before, plan); err != nil {
		return nil, err
	}
	b.Cost, err = c.Backups.Estimate(c.ctx, plan, &c.before)
	return func() error { return c.Backups.SetPlan(c.ctx, &c.before, plan, q.Operator) }, err
})

var RemoveBackupPlan = declare(Declaration{
	Name: "remove-backup-plan", Route: "DELETE /api/v1/guests/{name}/backup-plan", Summary: "Remove a guest's backup plan; the backups stay",
	Roles: admins,
	Audit: logged("remove", "removed", "the backup plan of {guest}", opinfo.Exception),
}, func(c *call, q *console.BackupOrder, b *console.Backups) (action, error) {
	c.reduces(c.name, "removed the backup plan of guest "+c.name)
	return func() error { return c.Backups.RemovePlan(c.ctx, &c.before, q.Operator) }, cmp.Or(c.backups(b), c.Backups.CheckRemove(&c.before))
})

var RunBackupPlan = declare(Declaration{
	Name: "run-backup-plan", Route: "POST /api/v1/guests/{name}/backup-run", Summary: "Run a guest's backup plan now",
	Roles: admins,
	Audit: logged("run", "began to run", "the backup plan of {guest}", opinfo.Data),
}, func(c *call, q *console.BackupOrder, b *console.Backups) (action, error) {
	return func() error { return c.Backups.RunPlan(c.ctx, &c.before, q.Operator) }, cmp.Or(c.backups(b), c.Backups.CheckRun(&c.before))
})

var StopBackup = declare(Declaration{
	Name: "backup-stop", Route: "POST /api/v1/guests/{name}/backup-stop", Summary: "Cancel a backup",
	Roles: staff,
	Audit: logged("stop", "stopped", "the backup of {guest}", opinfo.Forwarded|opinfo.Urgent),
}, func(c *call, q *console.BackupOrder, b *console.Backups) (action, error) {
	if err := c.backups(b); err != nil {
		return nil, err
	}
	if b.Running == nil || q.Host != "" && !slices.Contains(c.before.Spec.Hosts, q.Host) {
		return nil, fmt.Errorf("%w: no backup of the guest is in progress", errdefs.ErrRefused)
	}
	return c.forward(cmp.Or(q.Host, b.Running.Host), dispatch.Request{}), nil
})

// backups fills in the status of the guest's backups.
func (c *call) backups(b *console.Backups) error {
	g, err := c.fetchGuest(c.ctx, c.name)
	if err == nil && g.Backups != nil {
		*b = *g.Backups
	}
	return err
}

// backups adds what is known of the backups of a guest; b may be nil.
func (e *exposition) backups(guest string, b *console.Backups) {
	if b == nil {
		return
	}
	if l := b.Last; l != nil {
		e.gauge("pollux_guest_backup_timestamp_seconds", float64(l.At.Unix()), guest)
		e.gauge("pollux_guest_backup_bytes", float64(l.Bytes), guest)
		e.gauge("pollux_guest_backup_duration_seconds", l.Seconds, guest)
	}
	if !b.Deadline.IsZero() {
		e.gauge("pollux_guest_backup_deadline_timestamp_seconds", float64(b.Deadline.Unix()), guest)
	}
}
