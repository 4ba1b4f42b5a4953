package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/backup/retention"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// Gate returns what this member knows about the points of a guest. It may lag behind: only Delete is binding.
func (c *Catalog) Gate(guest string) *retention.Gate {
	g := &retention.Gate{Points: c.List(guest), Hold: c.HoldOn(guest), InUse: c.inUse(), CurrentLock: c.currentLocks(guest)}
	g.Now, _ = c.clock()
	for i, p := range g.Points {
		g.Points[i] = g.Lock(p, g.CurrentLock(p))
	}
	retention.ShareLocks(g.Points)
	for _, t := range c.Sites() {
		if t.To == nil || len(t.To.Guests) > 0 && !slices.Contains(t.To.Guests, guest) {
			continue
		}
		r := t.Record(c.deps.Node.Document(site.RecordKind, t.RecordName(guest)))
		if b := r.Sending; b != nil {
			g.Sending = append(g.Sending, retention.Sent{Directory: b.Directory, Number: b.Number})
		}
		if b := r.Base; b != nil && !r.TakenOver {
			g.Sending = append(g.Sending, retention.Sent{Directory: b.Directory, Number: b.Number, Base: true})
		}
	}
	return g
}

// CheckSnapshots refuses if a lock or hold covers a guest's snapshot on a host, or with an empty name any of its snapshots.
func (c *Catalog) CheckSnapshots(guest, host, name string) error {
	g := c.Gate(guest)
	for _, p := range slices.Backward(g.Points) {
		if p.Name == "" || p.Status == restorepoint.Missing || name != "" && (p.Name != name || !slices.Contains(p.Hosts, host)) {
			continue
		}
		if err := g.Check(retention.Deletion{Guest: guest, Directory: p.Directory, Explicit: true}); err != nil {
			return fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
		}
	}
	return nil
}

// CatchUp makes this member's view of locks and holds current. It needs a quorum: a host that is cut off may have
// missed a hold.
func (c *Catalog) CatchUp(ctx context.Context) error {
	if !c.enforces() {
		return nil
	}
	if _, err := c.tick(ctx); err != nil {
		return fmt.Errorf("check for locks and holds: %w", err)
	}
	return nil
}

// CheckPurge refuses to delete a guest's unowned volumes under a hold, and those of snapshots while a missing one on
// this host is locked. It is binding only after CatchUp.
func (c *Catalog) CheckPurge(guest string, snapshots bool) error {
	g := c.Gate(guest)
	err := g.Check(retention.Deletion{Guest: guest, Explicit: true})
	for _, p := range g.Points {
		if err == nil && snapshots && p.Name != "" && p.Status == restorepoint.Missing && slices.Contains(p.Hosts, c.deps.Config.Name) {
			err = g.Check(retention.Deletion{Guest: guest, Directory: p.Directory, Explicit: true})
		}
	}
	return err
}

// Delete calls remove unless the gate returns a *retention.Veto. It needs a quorum.
// Each call asks again, because the previous deletion can have taken minutes.
func (c *Catalog) Delete(ctx context.Context, d retention.Deletion, remove func() error) error {
	if d.Snapshot == "" {
		c.Publish(ctx, d.Guest, d.Directory) // another host may have listed them
		for _, dir := range c.otherPaths(d) {
			c.Publish(ctx, d.Guest, dir) // a former path is unlisted with its backups only if it is known to be missing
		}
	}
	if err := c.CatchUp(ctx); err != nil {
		return err
	}
	checked := func() error {
		if err := c.Gate(d.Guest).Check(d); err != nil {
			return fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
		}
		return remove()
	}
	if d.Snapshot == "" {
		return c.deleteBackups(ctx, d, checked)
	}
	err := checked()
	if err == nil && c.unlist(ctx, d.FileName(), d.Directory) != nil {
		c.Refresh(d.Guest)
	}
	return err
}

// otherPaths returns the other directories under which this host lists backups that d deletes.
func (c *Catalog) otherPaths(d retention.Deletion) (dirs []string) {
	points, deleted := c.List(d.Guest), map[restorepoint.Content]bool{}
	for _, p := range points {
		if content, known := p.Content(); known && d.Covers(p) {
			deleted[content] = true
		}
	}
	for _, p := range points {
		content, _ := p.Content()
		if deleted[content] && p.Directory != d.Directory && p.MissingSince.IsZero() && slices.Contains(p.Hosts, c.deps.Config.Name) && !slices.Contains(dirs, p.Directory) {
			dirs = append(dirs, p.Directory)
		}
	}
	return dirs
}

// unlist removes the points of a directory that this host has deleted.
func (c *Catalog) unlist(ctx context.Context, guest, dir string) error {
	return c.Update(ctx, guest, func(points []restorepoint.Point) []restorepoint.Point {
		return slices.DeleteFunc(points, func(p restorepoint.Point) bool {
			return p.Directory == dir && slices.Contains(p.Hosts, c.deps.Config.Name)
		})
	})
}

// deleteBackups marks the points first, so that no scan reports them as lost, even after a crash, and no other
// deletion counts on them. Points that the gate or the storage refuses to delete stay listed.
func (c *Catalog) deleteBackups(ctx context.Context, d retention.Deletion, remove func() error) error {
	marked, contents := map[string]bool{}, map[restorepoint.Content]bool{}
	err := c.Update(ctx, d.FileName(), func(points []restorepoint.Point) []restorepoint.Point {
		for i, p := range points {
			if d.Covers(p) && p.MissingSince.IsZero() && slices.Contains(p.Hosts, c.deps.Config.Name) {
				points[i].Expires, marked[p.ID] = c.deps.Config.Now(), true
				content, known := p.Content()
				contents[content] = known
			}
		}
		return points
	})
	if err != nil && !errors.Is(err, ErrFull) {
		return err
	}
	failure := remove()
	if failure != nil {
		c.Publish(ctx, d.Guest, d.Directory) // some may be gone
	}
	return errors.Join(failure, c.Update(ctx, d.FileName(), func(points []restorepoint.Point) []restorepoint.Point {
		for i, p := range points {
			if marked[p.ID] {
				points[i].Expires = time.Time{}
			}
		}
		return slices.DeleteFunc(points, func(p restorepoint.Point) bool {
			content, _ := p.Content()
			formerPath := contents[content] && !p.MissingSince.IsZero() // it would now count as lost
			return failure == nil && (marked[p.ID] || formerPath)
		})
	}))
}
