package api

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/backup/backupjobs"
	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

func (s *Server) backupPolicies(*http.Request) (any, error) {
	all := s.d.Guests().Backups.Policies()
	for i := range all {
		all[i].Revision = revisionOf(all[i].Policy)
	}
	return all, nil
}

var SetBackupPolicy = declare(Declaration{
	Name: "set-backup-policy", Route: "POST /api/v1/backup-policies", Summary: "Set a backup plan for all guests or for a tag",
	Roles: admins, Level: 4,
	Audit: logged("set", "set", "the backup policy[ {policy}]", opinfo.Data),
	replaces: resourceOf(func(c *call, q *console.SetBackupPolicyRequest) state {
		c.watch(backupplan.PolicyKind, q.Name)
		for _, p := range c.Backups.Policies() {
			if p.Name == q.Name {
				return state{revisionOf(p.Policy), p.Policy}
			}
		}
		return absent
	}),
}, func(c *call, q *console.SetBackupPolicyRequest, out *console.BackupPolicyChange) (action, error) {
	q.Plan = c.Backups.Supported(q.Plan)
	p, err := q.Complete()
	if err != nil {
		return nil, invalid(err)
	}
	changes, err := c.Backups.PreviewPolicy(p.Name, &p)
	if err != nil {
		return nil, err
	}
	out.Guests, out.RetentionEffect = []string{}, c.retentionEffect(changes...)
	err = c.d.Node().CheckLevel(p.Plan.Level())
	for _, old := range c.Backups.Policies() {
		if old.Name == p.Name && err == nil {
			err = c.checkShorterPlan("", "backup policy "+p.Name, old.Plan, q.Plan, q.AllowDeletion, &out.RetentionEffect)
		}
	}
	if err != nil {
		return nil, err
	}
	var hosts []string
	var guests []*raftstate.Assignment
	for _, change := range changes {
		if change.Next != nil && change.Next.Policy == p.Name {
			out.Guests, hosts = append(out.Guests, change.Guest.Guest), append(hosts, change.Guest.Spec.Hosts...)
			guests = append(guests, change.Guest)
		}
	}
	mounts, problems := c.Backups.ProbeDirectory(c.ctx, p.Plan.Directory)
	for _, host := range slices.Sorted(maps.Keys(problems)) {
		text := fmt.Sprintf("%s can't store backups in %s: %s. Create or mount the directory there", host, textfmt.Shell(p.Plan.Directory), problems[host])
		if slices.Contains(hosts, host) || len(mounts) == 0 {
			return nil, fmt.Errorf("%w: %s", errdefs.ErrRefused, text)
		}
		c.warn(text)
	}
	if out.Cost, err = c.Backups.Estimate(c.ctx, p.Plan, guests...); err != nil {
		return nil, err
	}
	return c.setPolicy(p.Name, &backupplan.PostedPolicy{Policy: p, Mounts: mounts}), c.checkDeletion(out.RetentionEffect, q.AllowDeletion)
})

var RemoveBackupPolicy = declare(Declaration{
	Name: "remove-backup-policy", Route: "DELETE /api/v1/backup-policies/{name}", Summary: "Remove a backup policy; the backups stay",
	Roles: admins, Level: 4,
	Audit: logged("remove", "removed", "the backup policy[ {policy}]", opinfo.Exception),
}, func(c *call, _ *console.BackupOrder, out *console.BackupPolicyChange) (action, error) {
	changes, err := c.Backups.PreviewPolicy(c.name, nil)
	out.Guests, out.RetentionEffect = []string{}, c.retentionEffect(changes...)
	c.reduces("", "removed the backup policy "+c.name)
	return c.setPolicy(c.name, nil), err
})

func (c *call) setPolicy(name string, p *backupplan.PostedPolicy) action {
	return func() error {
		if err := c.record("", map[string]any{"policy": name, "settings": p}); err != nil {
			return err
		}
		return c.Backups.SetPolicy(c.ctx, name, p, c.operator)
	}
}

var AdoptBackups = declare(Declaration{
	Name: "adopt-backups", Route: "POST /api/v1/guests/{name}/backup-adopt", Summary: "Apply a guest's retention to the backups of its earlier plans",
	Roles: admins, Level: 4,
	Audit: logged("apply", "applied", "retention to the held backups of {guest}", opinfo.Exception),
}, func(c *call, q *console.BackupOrder, out *console.RetentionEffect) (action, error) {
	change, err := c.Backups.PreviewAdoption(&c.before)
	*out = c.retentionEffect(change)
	return func() error {
		if err := c.record(c.name, nil); err != nil {
			return err
		}
		return c.Backups.Adopt(c.ctx, change, q.Operator)
	}, err
})

// maxExpiring limits the restore points listed in a response. The warning counts all of them.
const maxExpiring = 1000

// retentionEffect describes changes of plans, with one warning for all guests that are affected alike.
func (c *call) retentionEffect(changes ...backupjobs.Change) (e console.RetentionEffect) {
	var losing, reduced []string
	guests := map[string][]string{} // by warning
	for _, change := range changes {
		name, old, next := change.Guest.Guest, change.Old, change.Next
		if old == next {
			continue
		}
		lost := backupplan.Expiring(old, next, c.Catalog.Owner(*change.Guest).Cluster, c.Catalog.List(name))
		if len(lost) > 0 || old != nil && (next == nil || next.Shortens(old.Plan)) {
			reduced = append(reduced, name)
		}
		if len(lost) > 0 {
			e.Expiring, losing = append(e.Expiring, lost...), append(losing, name)
		}
		var text string
		switch {
		case next == nil:
			text = "scheduled backups stop, because no policy applies any more; existing backups are kept"
		case old == nil || old.Policy == next.Policy:
			continue
		default:
			text = fmt.Sprintf("%s replaces %s, whose backups are held until you adopt or delete them", next.Source(), old.Source())
		}
		guests[text] = append(guests[text], name)
	}
	if len(reduced) == 1 {
		c.reduces(reduced[0], "shortened the backup retention of guest "+reduced[0])
	} else if len(reduced) > 1 {
		c.reduces("", "shortened the backup retention of guests "+textfmt.Some(reduced, 4))
	}
	if n := len(e.Expiring); n > 0 {
		oldest := slices.MinFunc(e.Expiring, func(a, b console.RestorePoint) int { return a.Time.Compare(b.Time) })
		text := fmt.Sprintf("the new retention deletes %s after the next backup, the oldest from %s", textfmt.Count(n, "existing backup"), restorepoint.FormatTime(oldest.Time))
		if slices.ContainsFunc(e.Expiring, func(p console.RestorePoint) bool { return p.LockSeconds > 0 }) {
			text += ", but locked ones only when their lock has ended"
		}
		guests[text], e.Expiring = losing, e.Expiring[:min(n, maxExpiring)]
	}
	for _, text := range slices.Sorted(maps.Keys(guests)) {
		e.Warnings = append(e.Warnings, textfmt.Some(guests[text], 8)+": "+text)
	}
	return e
}

func (c *call) checkDeletion(e console.RetentionEffect, allowed bool) error {
	if len(e.Expiring) == 0 || allowed || c.dryRun {
		return nil
	}
	return console.Errorf(console.CodeNeedsConfirmation, "%s. Nothing was changed: list them with --dry-run, or confirm with --allow-deletion (API: allow_deletion)", strings.Join(e.Warnings, "; "))
}
