package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotstore"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

const (
	// pollInterval is how often a host checks for work, and scanInterval how often it scans directories that it has not
	// changed.
	pollInterval = 5 * time.Second
	scanInterval = 10 * time.Minute
	// scanTurn is how long a guest's scan delays the next one, which may be on another file server.
	scanTurn = 2 * time.Second
	// stallTimeout is how long a file system may make no progress.
	stallTimeout = time.Minute
	errorBytes   = 300
)

// Run keeps this host's points listed and verified until ctx ends.
func (c *Catalog) Run(ctx context.Context) {
	var scanning sync.Map // names of guests
	var workers sync.WaitGroup
	defer workers.Wait()
	workers.Go(func() { c.verifyLoop(ctx) })
	type scan struct {
		time  time.Time
		state string
	}
	for last := map[string]scan{}; c.wait(ctx, c.wakeScan, pollInterval); {
		c.mu.Lock()
		stale := c.stale
		c.stale = map[string][]string{}
		c.mu.Unlock()
		next := map[string]scan{}
		for guest, state := range c.relevant(stale) {
			state += fmt.Sprint(len(c.deps.Keyring.Keys().Public())) // a new key may unlock points
			extra, isStale := stale[guest]
			if was := last[guest]; !isStale && was.state == state && time.Since(was.time) < scanInterval {
				next[guest] = was
				continue
			}
			if _, busy := scanning.LoadOrStore(guest, nil); busy {
				c.markStale(guest, extra...)
				continue
			}
			next[guest] = scan{time.Now(), state}
			turn, done := context.WithTimeout(ctx, scanTurn)
			workers.Go(func() {
				defer done()
				defer scanning.Delete(guest)
				c.retryOn(c.sync(ctx, guest, false, func() []Location { return c.locations(guest, extra) }), guest, extra...)
			})
			<-turn.Done()
		}
		last = next
	}
}

// wait returns when there may be work and this member has caught up with the cluster; false if ctx has ended.
func (c *Catalog) wait(ctx context.Context, wake <-chan struct{}, interval time.Duration) bool {
	for {
		select {
		case <-ctx.Done():
			return false
		case <-wake:
		case <-time.After(interval):
		}
		if c.deps.Node.Current() {
			return true
		}
	}
}

func signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// relevant returns the guests whose points this host may be able to read, each with a string that changes with its
// locations and its backups. Another host's new point may be in a shared directory.
func (c *Catalog) relevant(stale map[string][]string) map[string]string {
	states := map[string]string{}
	for guest := range stale {
		states[guest] = ""
	}
	for _, source := range c.sources {
		for _, l := range source() {
			if l.Snapshot != nil {
				l.Directory = "" // each is published by itself, and there may be hundreds
			}
			states[l.Guest] += l.Directory
		}
	}
	self, members := c.deps.Config.Name, map[string]bool{}
	for _, m := range c.deps.Node.Members() {
		members[m.Name] = true
	}
	hereOrOrphaned := func(p restorepoint.Point) bool {
		return slices.ContainsFunc(p.Hosts, func(h string) bool { return h == self || !members[h] })
	}
	for guest, pages := range c.pages() {
		a, _ := c.deps.Node.Guest(guest)
		for _, p := range pages {
			if slices.Contains(a.Spec.Hosts, self) || slices.ContainsFunc(p.points, hereOrOrphaned) {
				states[guest] += fmt.Sprint(p.backups, len(members), ";")
			}
		}
	}
	return states
}

// registered returns the locations of a guest that the sources name.
func (c *Catalog) registered(guest string) (all []Location) {
	for _, source := range c.sources {
		all = append(all, slices.DeleteFunc(source(), func(l Location) bool { return l.Guest != guest })...)
	}
	return all
}

// covers reports whether a scan of the location includes a directory.
func (l Location) covers(dir string) bool {
	return restorepoint.Point{Guest: l.Guest, Directory: dir}.In(l.Directory)
}

// location describes one directory.
func (c *Catalog) location(guest, dir string) Location {
	for _, l := range c.registered(guest) {
		if l.covers(dir) {
			l.Directory = dir
			return l
		}
	}
	return Location{Guest: guest, Directory: dir}
}

// locations returns the registered locations of a guest, the directories of its listed points, and extra ones.
func (c *Catalog) locations(guest string, extra []string) []Location {
	all, dirs := c.registered(guest), slices.Clone(extra)
	for _, p := range pointsOf(c.pages()[guest]) {
		if p.Name == "" && !p.Offsite {
			dirs = append(dirs, p.Directory)
		}
	}
	slices.Sort(dirs)
	for _, dir := range slices.Compact(dirs) {
		if !slices.ContainsFunc(all, func(l Location) bool { return l.covers(dir) }) {
			all = append(all, Location{Guest: guest, Directory: dir})
		}
	}
	return all
}

// Refresh has this host scan a guest's locations soon.
func (c *Catalog) Refresh(guest string) {
	for _, name := range c.names(guest) {
		c.markStale(name)
	}
	signal(c.wakeScan)
}

func (c *Catalog) markStale(guest string, dirs ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stale[guest] = append(c.stale[guest], dirs...)
}

// retryOn schedules another scan if an update has failed.
func (c *Catalog) retryOn(err error, guest string, dirs ...string) {
	if errors.Is(err, ErrFull) {
		c.deps.Records.Note(audit.Fault, guest, 0, map[string]any{"what": "list restore points", "reason": err.Error()})
	} else if err != nil {
		c.deps.Log.Debug("update the restore points", zap.String("guest", guest), zap.Error(err))
		c.markStale(guest, dirs...)
	}
}

// Publish lists the points in a directory that this host has changed. Without a quorum they are listed later.
func (c *Catalog) Publish(ctx context.Context, guest, dir string) {
	for _, name := range c.names(guest) {
		c.retryOn(c.sync(ctx, name, false, func() []Location { return []Location{c.location(name, dir)} }), name, dir)
	}
}

// Import lists everything in a directory that bears the guest's name, including incomplete backups and those of other
// guests.
func (c *Catalog) Import(ctx context.Context, guest, dir string) (err error) {
	for _, name := range c.names(guest) {
		err = cmp.Or(err, c.sync(ctx, name, name == guest, func() []Location { return []Location{c.location(name, dir)} }))
	}
	found, _ := c.Scan(ctx, guest, dir)
	if i := slices.IndexFunc(found, func(p restorepoint.Point) bool { return p.MissingKey != "" }); i >= 0 && err == nil {
		err = fmt.Errorf("%w: not all backups can be listed: %w", errdefs.ErrRefused, encryption.MissingKey(found[i].MissingKey))
	}
	if why := backupstore.Unreadable(found); why != nil && err == nil {
		err = errdefs.Errorf("not all backups can be listed: %w", why)
	}
	return err
}

// Scan returns a guest's points in a directory without listing them.
func (c *Catalog) Scan(ctx context.Context, guest, dir string) (all []restorepoint.Point, err error) {
	for _, name := range c.names(guest) {
		l := c.location(name, dir)
		l.Snapshot = nil // a user has named the path, so files.dumps must allow it
		found, err := c.scan(ctx, l)
		all = append(all, slices.DeleteFunc(found, func(p restorepoint.Point) bool { return c.GuestOf(p) != guest })...)
		if err != nil {
			return all, err
		}
	}
	return all, nil
}

func (c *Catalog) scan(ctx context.Context, l Location) ([]restorepoint.Point, error) {
	return c.read(ctx, l, func(ctx context.Context, dir fsproxy.Dir, _ func(int64, int64)) ([]restorepoint.Point, error) {
		if snapshotstore.IsReflink(dir) {
			return snapshotstore.ScanReflink(dir, l.Directory, l.Guest), nil
		}
		return backupstore.Scan(ctx, dir, l.Directory, l.Guest, c.deps.Keyring.Keys())
	})
}

// sync updates a guest's list from some locations. It scans inside the update, so that an outdated scan is never stored.
func (c *Catalog) sync(ctx context.Context, guest string, adoptAll bool, locations func() []Location) error {
	a, exists := c.deps.Node.Guest(guest)
	owner := c.Owner(a)
	adopt := func(p restorepoint.Point) bool {
		if p.MissingKey != "" || p.Unreadable != "" { // its ID and its owner may be unknown
			return false
		}
		return adoptAll || p.Name != "" || !p.Incomplete() && (p.Kind == restorepoint.SiteCopy || exists && owner.Owns(p.UUID, p.Capture) || c.heir(p) != nil)
	}
	defer signal(c.wakeVerify)
	return c.updateAndReport(ctx, guest, func(points []restorepoint.Point) []restorepoint.Point {
		now := c.deps.Config.Now()
		for _, l := range locations() {
			found, err := c.scan(ctx, l)
			scan := restorepoint.Scan{Host: c.deps.Config.Name, Directory: l.Directory, Found: found, Unmounted: errors.Is(err, fsproxy.ErrUnmounted), Adopt: adopt}
			if scan.Unreadable = unreadable(err); ctx.Err() == nil {
				points = scan.Apply(points, now)
			}
		}
		registered := c.registered(guest)
		points = slices.DeleteFunc(points, func(p restorepoint.Point) bool { // snapshots that this host has deleted
			return p.Name != "" && slices.Contains(p.Hosts, c.deps.Config.Name) && !slices.ContainsFunc(registered, func(l Location) bool { return l.Directory == p.Directory })
		})
		return restorepoint.Expire(points, c.isMember, now)
	})
}

// unreadable returns the text of an error that makes points Unreadable, or "".
func unreadable(err error) string {
	if !backupstore.IsUnreadable(err) || errors.Is(err, fsproxy.ErrUnmounted) {
		return ""
	}
	return textfmt.Short(err.Error(), errorBytes)
}

func (c *Catalog) open(ctx context.Context, l Location) (fsproxy.Dir, error) {
	if l.Snapshot != nil {
		return fsproxy.OpenLocal(l.Directory)
	}
	return c.deps.Config.OpenTarget(ctx, l.Directory)
}

type reader func(ctx context.Context, dir fsproxy.Dir, progress func(done, all int64)) ([]restorepoint.Point, error)

// read runs do in a location, and gives up when it stalls.
func (c *Catalog) read(ctx context.Context, l Location, do reader) ([]restorepoint.Point, error) {
	if _, hangs := c.hung.Load(l.Directory); hangs {
		return nil, fsproxy.ErrUnavailable
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	returned := make(chan struct{})
	stall := time.AfterFunc(stallTimeout, func() {
		c.hung.Store(l.Directory, true)
		cancel(fsproxy.ErrUnavailable)
		<-returned
		c.hung.Delete(l.Directory)
	})
	points, err := taskgroup.UnlessHung(ctx, func() ([]restorepoint.Point, error) {
		defer close(returned)
		defer stall.Stop()
		dir, err := backupstore.Retry(func() (fsproxy.Dir, error) { return c.open(ctx, l) })
		if err != nil {
			return nil, err
		}
		defer dir.Close()
		points, err := do(ctx, dir, func(int64, int64) { stall.Reset(stallTimeout) })
		for i := range points {
			l.describe(&points[i])
		}
		return points, cmp.Or(dir.Err(), err)
	})
	return points, cmp.Or(context.Cause(ctx), err)
}

// describe adds to a point what its images don't record.
func (l Location) describe(p *restorepoint.Point) {
	if l.Site != "" {
		p.Kind, p.Site = restorepoint.SiteCopy, l.Site
	}
	if s := l.Snapshot; s != nil {
		p.Kind, p.Name, p.Memory, p.Expires, p.GuestState, p.Bytes = restorepoint.Snapshot, s.Name, s.Memory, s.Expires, s.State, int64(s.Bytes)
		if p.Damage = cmp.Or(p.Damage, snapshotstore.MemoryDamage(l.Directory)); s.Undo {
			p.Kind = restorepoint.Undo
		}
	}
}
