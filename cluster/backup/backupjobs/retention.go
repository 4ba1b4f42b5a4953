package backupjobs

import (
	"context"
	"errors"
	"path/filepath"
	"slices"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/backup/retention"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// freshChains is how many of the newest chains are verified again before a chain is deleted, which happens once per
// full backup. Older ones rely on the scheduled verification, so that a long retention does not multiply the cost. So
// does merely shortening a chain, which can follow every incremental backup.
const freshChains = 3

// cut is a folder whose backups numbered above after are to be deleted. If after is 0, all of them are. only
// narrows that to some packed backups.
type cut struct {
	backupstore.Folder
	after int
	only  []int
}

func (t *attempt) deletion(c cut) retention.Deletion {
	return retention.Deletion{Guest: t.guest.Guest, FormerName: backupstore.GuestOf(c.Name), Directory: filepath.Join(t.plan.Directory, c.Name), After: c.after, Only: c.only, Points: c.Backups}
}

// remove logs a cut and then performs it, so that the event log explains every deletion.
func (t *attempt) remove(ctx context.Context, f backupstore.Folders, c cut) error {
	detail := map[string]any{"outcome": "deleting", "path": filepath.Join(t.plan.Directory, c.Name), "backups": max(0, c.Backups-c.after)}
	if c.after > 0 {
		detail["after"] = c.after
	}
	if c.only != nil {
		detail["backups"], detail["numbers"] = len(c.only), c.only
	}
	if err := t.deps.Events.Record(ctx, audit.Event{Kind: audit.BackupPlan, Guest: t.guest.Guest, Actor: "daemon", Detail: detail}); err != nil {
		return err
	}
	if c.only != nil {
		return f.RemovePoints(c.Name, c.only)
	}
	return f.RemoveAfter(c.Name, c.after)
}

// collect frees the unused packs in the current folder, and in those that were cut. It spares a folder with a missing
// backup, which may return.
func (t *attempt) collect(f backupstore.Folders, cuts []cut) (errs error) {
	folders := []string{t.folder}
	for _, c := range cuts {
		if c.Packed && c.Name != t.folder && (c.only != nil || c.after > 0) {
			folders = append(folders, c.Name)
		}
	}
	for _, name := range folders {
		if !slices.ContainsFunc(t.deps.Catalog.List(t.guest.Guest), func(p restorepoint.Point) bool {
			return p.Status == restorepoint.Missing && p.Directory == filepath.Join(t.plan.Directory, name)
		}) {
			errs = errors.Join(errs, f.Collect(name))
		}
	}
	return errs
}

// allowed returns what is not blocked of a verdict on a folder.
func allowed(folder backupstore.Folder, points []restorepoint.Point, v backupplan.Verdict, blocked func(cut) bool, separable bool) (c cut, some bool) {
	c = cut{folder, v.Through, v.Only}
	if v.All || !blocked(c) {
		return c, !v.All
	}
	if !separable {
		return c, false
	}
	c.only = nil
	for _, p := range points {
		if slices.Contains(v.Reasons[p.Number], backupplan.Expired) && !blocked(cut{folder, 0, []int{p.Number}}) {
			c.only = append(c.only, p.Number)
		}
	}
	return c, c.only != nil
}

// expired returns what a plan does not keep, after verifying what it does. A chain that turns out to be damaged doesn't
// count, so others stay in its place. Nothing is read for the sake of a cut that is blocked.
func expired(ctx context.Context, f backupstore.Folders, plan *backupplan.Posted, blocked func(cut) bool) ([]cut, error) {
	folders, err := f.List(ctx)
	if err != nil {
		return nil, err
	}
	folders = slices.DeleteFunc(folders, func(f backupstore.Folder) bool { return f.Locked || f.Unreadable != nil || !plan.Manages(f.Name) })
	chains := make([]backupplan.Chain, len(folders))
	for i, s := range series(folders) {
		chains[i].Series = s
		if chains[i].Points, err = f.Points(ctx, folders[i].Name); err != nil {
			return nil, err
		}
		chains[i].Damaged = s.Damaged || !folders[i].Packed && slices.ContainsFunc(chains[i].Points, restorepoint.Point.Suspect)
	}
	if suspect(chains) {
		return nil, nil
	}
	verified := map[int]bool{}
decide:
	for {
		var cuts []cut
		verdicts := plan.Retain(chains)
		for i, v := range verdicts {
			if c, some := allowed(folders[i], chains[i].Points, v, blocked, folders[i].Packed && plan.FullEvery == 0); some {
				cuts = append(cuts, c)
			}
		}
		deletesChain := slices.ContainsFunc(cuts, func(c cut) bool { return c.after == 0 && c.only == nil })
		for i, v := range slices.Backward(verdicts) {
			if len(cuts) == 0 || !v.All && v.Through == 0 && v.Only == nil || verified[i] || chains[i].Damaged || ctx.Err() != nil {
				continue
			}
			maxAge := restorepoint.VerifyInterval
			if deletesChain && len(verified) < freshChains {
				maxAge = 0
			}
			if folders[i].Packed { // each of its backups has its own result
				if chains[i].Points, err = f.VerifiedPoints(ctx, folders[i].Name, maxAge); err != nil {
					return nil, err
				}
				verified[i] = true
				continue decide
			}
			err := f.VerifyOlder(ctx, folders[i].Name, maxAge)
			if errors.Is(err, fsproxy.ErrUnavailable) { // counted as damaged, the chain could lose its place and be deleted
				return nil, err
			}
			if chains[i].Damaged = err != nil; chains[i].Damaged {
				continue decide
			}
			verified[i] = true
		}
		return cuts, ctx.Err()
	}
}

// suspect reports whether the newest backup was made from damaged data. Older ones may have the only good copy of it.
func suspect(chains []backupplan.Chain) bool {
	for _, c := range slices.Backward(chains) {
		if n := len(c.Points); n > 0 {
			return c.Points[n-1].Suspect()
		}
	}
	return false
}
