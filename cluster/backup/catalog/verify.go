package catalog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotstore"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// verifyLoop verifies the points that are due, one directory at a time.
func (c *Catalog) verifyLoop(ctx context.Context) {
	type backoff struct {
		until time.Time
		pause time.Duration
	}
	failed := map[Location]backoff{} // directories in which a point is still due after an attempt
	for interval := time.Minute; c.wait(ctx, c.wakeVerify, interval); {
		all := c.due()
		maps.DeleteFunc(failed, func(l Location, _ backoff) bool { return !slices.Contains(all, l) })
		for _, due := range all {
			l := c.location(due.Guest, due.Directory)
			if time.Now().Before(failed[due].until) || l.Busy || ctx.Err() != nil {
				continue
			}
			if err := c.verify(ctx, l); err != nil {
				pause := scanInterval
				if backupstore.IsUnreadable(err) {
					pause = min(max(2*failed[due].pause, pollInterval), scanInterval)
				}
				failed[due] = backoff{time.Now().Add(pause), pause}
				c.deps.Log.Debug("verify restore points", zap.String("path", l.Directory), zap.Error(err))
			}
		}
		if interval = time.Minute; len(failed) > 0 {
			interval = pollInterval
		}
	}
}

// due returns the directories that this host has to verify. Of the hosts that share one, the first reachable does it.
func (c *Catalog) due() []Location {
	now, due := time.Now(), map[Location]bool{}
	for guest, pages := range c.pages() {
		for _, page := range pages {
			for _, p := range page.points {
				if !p.NeedsVerification(now) {
					continue
				}
				if i := slices.IndexFunc(p.Hosts, c.reachable); i >= 0 && p.Hosts[i] == c.deps.Config.Name {
					due[Location{Guest: guest, Directory: p.Directory}] = true
				}
			}
		}
	}
	// The newest scheduled snapshot comes first: older ones may expire while it is read, and then need little reading.
	return slices.SortedFunc(maps.Keys(due), func(a, b Location) int { return cmp.Compare(b.Directory, a.Directory) })
}

// siblings returns the directories of the guest's other reflink snapshots, the closest in time first.
func (c *Catalog) siblings(l Location) (dirs []string) {
	others := slices.DeleteFunc(c.registered(l.Guest), func(o Location) bool {
		return l.Snapshot == nil || o.Snapshot == nil || !o.Snapshot.Reflink || o.Directory == l.Directory
	})
	distance := func(o Location) time.Duration { return o.Snapshot.Time.Sub(l.Snapshot.Time).Abs() }
	slices.SortFunc(others, func(a, b Location) int { return cmp.Compare(distance(a), distance(b)) })
	for _, o := range others {
		dirs = append(dirs, o.Directory)
	}
	return dirs
}

// yieldToReaders wraps a verification's progress function. While this host restores from any point, the verification
// works only a tenth of the time.
func (c *Catalog) yieldToReaders(ctx context.Context, progress func(done, total int64)) func(done, total int64) {
	const slice = 50 * time.Millisecond
	resumed := time.Now()
	return func(done, total int64) {
		if progress(done, total); time.Since(resumed) < slice {
			return
		}
		if len(c.usedHere()) > 0 {
			throttle.Sleep(ctx, 9*slice)
		}
		resumed = time.Now()
	}
}

func (c *Catalog) verify(ctx context.Context, l Location) error {
	results, err := c.read(ctx, l, func(ctx context.Context, dir fsproxy.Dir, progress func(int64, int64)) ([]restorepoint.Point, error) {
		if l.Snapshot != nil && l.Snapshot.Memory {
			if err := snapshotstore.VerifyMemory(ctx, l.Directory, progress); err != nil {
				return nil, err
			}
		}
		if snapshotstore.IsReflink(dir) {
			err := snapshotstore.VerifyReflink(ctx, dir, l.Guest, c.siblings(l), progress)
			return snapshotstore.ScanReflink(dir, l.Directory, l.Guest), err
		}
		return backupstore.Verify(ctx, dir, l.Directory, l.Guest, restorepoint.VerifyInterval, c.yieldToReaders(ctx, progress), c.deps.Keyring.Keys())
	})
	outage := unreadable(err)
	if err != nil && (outage == "" || ctx.Err() != nil) {
		return err
	}
	byID, failures, now := map[string]restorepoint.Point{}, map[int]string{}, time.Now().UTC()
	for _, r := range results {
		if failures[r.Number] = r.Unreadable; r.MissingKey == "" { // without a header its ID is unknown
			byID[r.ID] = r
		}
	}
	return cmp.Or(c.updateAndReport(ctx, l.Guest, func(points []restorepoint.Point) []restorepoint.Point {
		for i, p := range points {
			here := p.Directory == l.Directory && p.MissingSince.IsZero() && slices.Contains(p.Hosts, c.deps.Config.Name)
			switch r, read := byID[p.ID]; {
			case outage != "" || failures[p.Number] != "":
				if here {
					points[i].Unreadable = cmp.Or(outage, failures[p.Number])
				}
			case read:
				points[i].Verified, points[i].Damage, points[i].FromDamaged, points[i].Unreadable = cmp.Or(r.Verified, now), r.Damage, r.FromDamaged, ""
			case p.Directory == l.Directory && p.Damage != "": // its headers are still damaged
				points[i].Verified, points[i].Unreadable = now, ""
			}
		}
		return points
	}), err, backupstore.Unreadable(results))
}

// updateAndReport is Update, and reports the first newly damaged point of each directory, and the newest newly lost one.
func (c *Catalog) updateAndReport(ctx context.Context, guest string, change func([]restorepoint.Point) []restorepoint.Point) error {
	var damaged map[string]restorepoint.Point
	var lost []restorepoint.Point
	err := c.Update(ctx, guest, func(points []restorepoint.Point) []restorepoint.Point {
		known, missing := map[string]bool{}, map[string]bool{}
		for _, p := range points {
			known[p.ID], missing[p.ID] = p.Damage != "", !p.MissingSince.IsZero()
		}
		points, damaged = change(points), map[string]restorepoint.Point{}
		for _, p := range slices.Backward(points) {
			if p.Damage != "" && !known[p.ID] {
				damaged[p.Directory] = p
			}
		}
		if lost = nil; slices.ContainsFunc(points, func(p restorepoint.Point) bool { return !p.MissingSince.IsZero() && !missing[p.ID] }) {
			lost = slices.DeleteFunc(restorepoint.Lost(c.monitored(guest, slices.Clone(points))), func(p restorepoint.Point) bool { return missing[p.ID] })
		}
		return points
	})
	if err != nil {
		return err
	}
	report := func(p restorepoint.Point, what, reason string) {
		c.deps.Records.Note(audit.Fault, guest, 0, map[string]any{"what": p.Label() + what, "reason": reason})
		if c.OnDamage != nil {
			c.OnDamage(ctx, p)
		}
	}
	for _, p := range damaged {
		report(p, " is damaged", p.Damage)
	}
	if n := len(lost); n > 0 {
		report(lost[n-1], " is missing", fmt.Sprintf("no host can read its files; restore points affected: %d", n))
	}
	return nil
}
