package catalog

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/backup/retention"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotplan"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/cluster/site"
)

// A lock is copied into each point that it covers, so the point keeps it whatever happens to its plan, guest or site.

// currentLocks returns a function that gives the lock of a point under the current settings, in seconds.
func (c *Catalog) currentLocks(guest string) func(restorepoint.Point) int64 {
	var backups *backupplan.Posted
	var snapshots *snapshotplan.Plan
	if a, exists := c.deps.Node.Guest(guest); exists {
		backups = backupplan.Read(&a, c.deps.Node.Document(backupplan.PlanKind, guest), docstore.Document{}).Plan
		snapshots = snapshotplan.Read(&a, c.deps.Node.Document(snapshotplan.PlanKind, guest), docstore.Document{}).Plan
	}
	sites := c.Sites()
	return func(p restorepoint.Point) int64 {
		switch {
		case p.Offsite:
			return 0
		case snapshots != nil && strings.HasPrefix(p.Name, snapshotplan.NamePrefix):
			return snapshots.LockSeconds
		case backups != nil && p.In(backups.Directory) && backups.Manages(p.Directory):
			return backups.LockSeconds
		}
		for _, t := range sites {
			if t.From != nil && p.In(filepath.Join(t.From.Directory, t.Name, guest)) {
				return t.From.LockSeconds
			}
		}
		return 0
	}
}

// Sites returns the sites that this cluster sends copies to or receives them from.
func (c *Catalog) Sites() (all []site.Site) {
	for _, d := range c.deps.Node.Documents(site.Kind) {
		if t, is := site.Of(d); is {
			all = append(all, t)
		}
	}
	return all
}

// stamp gives a guest's points their ages and locks, in place. old are its pages before the change.
func (c *Catalog) stamp(ctx context.Context, old []page, points []restorepoint.Point) (err error) {
	if len(points) == 0 || !c.enforces() {
		return nil
	}
	var g retention.Gate
	undated := func(p restorepoint.Point) bool { return p.AgeFrom.IsZero() && !p.Offsite }
	listed := map[string]bool{}
	if g.Now, _ = c.clock(); slices.ContainsFunc(points, undated) {
		if g.Now, err = c.tick(ctx); err != nil {
			return err
		}
		for _, p := range pointsOf(old) {
			listed[p.ID] = true
		}
	}
	locks := map[string]func(restorepoint.Point) int64{}
	for i, p := range points {
		heir := c.GuestOf(p)
		if locks[heir] == nil {
			locks[heir] = c.currentLocks(heir)
		}
		lock := locks[heir]
		if undated(p) {
			// The system clock is trusted once: for points stored before level 5, and for the time that an unlocked
			// snapshot took to copy.
			if p.AgeFrom = g.Now; !p.Time.IsZero() && (listed[p.ID] || p.Name != "" && lock(p) == 0) {
				p.AgeFrom = g.Now.Add(-max(0, c.deps.Config.Now().Sub(p.Time)))
			}
		}
		points[i] = g.Lock(p, lock(p))
	}
	retention.ShareLocks(points)
	return nil
}

// ApplyLocks extends the locks of the current settings to the existing points of a guest.
func (c *Catalog) ApplyLocks(ctx context.Context, guest string) error {
	if c.cachedPages()[guest] == nil {
		return nil
	}
	for _, name := range c.names(guest) {
		if err := c.Update(ctx, name, func(points []restorepoint.Point) []restorepoint.Point { return points }); err != nil {
			return fmt.Errorf("lock the existing restore points of %s: %w", guest, err)
		}
	}
	return nil
}

// ApplySiteLocks is ApplyLocks for all guests that have copies from a site.
func (c *Catalog) ApplySiteLocks(ctx context.Context, name string) (err error) {
	for guest, pages := range c.pages() {
		if slices.ContainsFunc(pointsOf(pages), func(p restorepoint.Point) bool { return p.Site == name }) {
			err = errors.Join(err, c.ApplyLocks(ctx, guest))
		}
	}
	return err
}
