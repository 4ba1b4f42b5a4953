package restorepoints

import (
	"context"
	"path/filepath"
	"time"

	"github.com/pollux-ha/pollux/console"
)

// lockSeconds is short enough for locks to end during a run.
const lockSeconds = 40

// The operations that change what may be deleted.
var (
	lockPlan   = &operation{name: "lock plan", group: protection, do: func(c *call) error { return c.setPlan(c.ctx, c.client, lockSeconds) }}
	unlockPlan = &operation{name: "unlock plan", group: protection, do: func(c *call) error { return c.setPlan(c.ctx, c.client, 0) }}
	hold       = &operation{name: "hold", group: protection, do: func(c *call) error {
		return errorOf(c.client.PlaceHold(c.ctx, console.HoldRequest{Guest: guest}))
	}}
	release = &operation{name: "release", group: protection, needs: func(r *run) bool { return r.held }, do: func(c *call) error {
		c.settled = func() { c.held = false }
		return errorOf(c.client.ReleaseHold(c.ctx, console.HoldRequest{Guest: guest}))
	}}
)

func (r *run) setPlan(ctx context.Context, c *console.Client, lock int64) error {
	plan := console.BackupPlan{Directory: r.directory("plan"), When: "every 366d", Keep: planKeep, FullEvery: 2, LockSeconds: lock}
	return errorOf(c.SetBackupPlan(ctx, guest, console.SetBackupPlanRequest{Reset: true, BackupPlan: plan, AllowDeletion: true}))
}

// noteProtection records the hold and the locks that apply after a step.
func (r *run) noteProtection() {
	r.eventually(func(ctx context.Context) error {
		all, err := r.api(witness).Holds(ctx)
		r.held = err == nil && len(all.Holds) > 0
		return err
	})
	b := r.before.Backups
	for _, p := range r.points {
		p.locked = p.locked || planned(p.RestorePoint) && b.Plan.LockSeconds > 0
	}
}

func (p *point) stillLocked() bool { return p.locked && time.Since(p.Time) < lockSeconds*time.Second }

// checkProtected ends the test if the files of a held or locked point are gone.
func (r *run) checkProtected() {
	for _, p := range r.points {
		if images, _ := filepath.Glob(filepath.Join(p.Directory, guest+"-disk0.[0-9r]*")); len(images) == 0 && (r.held || p.stillLocked()) {
			r.t.Fatalf("%s was deleted; held: %t, locked: %t", p.Label(), r.held, p.stillLocked())
		}
	}
}
