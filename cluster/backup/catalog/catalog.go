// Package catalog keeps the list of restore points in Raft, so that every member knows them, even while their host is
// down. The files remain the source of truth: each host scans its directories (scan.go) and verifies the data
// (verify.go). Every deletion passes through delete.go.
//
// A file system that hangs delays other directories by one timeout, and does not delay the daemon's shutdown.
package catalog

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/backup/keyring"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config  *config.Config
	Cluster string // cluster ID
	Log     *zap.Logger
	Node    *consensus.Node
	Keyring *keyring.Keyring
	Gossip  *gossip.List
	Records *eventqueue.Recorder
}

// Location is a directory that this host scans for restore points of a guest.
type Location struct {
	Guest, Directory string
	Site             string             // that sent the copies in it
	Snapshot         *hostinfo.Snapshot // if the directory is one
	Busy             bool               // a job is using it: postpone verification
}

// Catalog is a member's access to the list.
type Catalog struct {
	deps Deps
	// OnDamage is called on the host that finds a point damaged or lost. Set it before Run.
	OnDamage func(context.Context, restorepoint.Point)

	sources              []func() []Location
	wakeScan, wakeVerify chan struct{}
	hung                 sync.Map // directories with an operation that has timed out and not returned

	mu      sync.Mutex
	cache   map[string]page   // by document name
	byGuest map[string][]page // listed, as of the log index applied
	applied uint64
	backups map[string]ownBackups
	readers []string            // the directory of each Use
	stale   map[string][]string // guests to scan again, with directories that may not be listed yet
}

// New returns a Catalog.
func New(p Deps) *Catalog {
	return &Catalog{deps: p, wakeScan: make(chan struct{}, 1), wakeVerify: make(chan struct{}, 1), stale: map[string][]string{}, backups: map[string]ownBackups{}}
}

// AddSource adds locations to scan. Call it before Run. source must not do I/O.
func (c *Catalog) AddSource(source func() []Location) { c.sources = append(c.sources, source) }

// Owner identifies a guest of this cluster.
func (c *Catalog) Owner(a raftstate.Assignment) restorepoint.Owner {
	return restorepoint.Owner{UUID: supervisor.Describe(c.deps.Cluster, a).UUID, Cluster: c.deps.Cluster, Created: a.Created, Named: a.NamedAt()}
}

// owns reports whether a point was taken of guest a, under any of its names. owner is Owner(a).
func (c *Catalog) owns(a *raftstate.Assignment, owner restorepoint.Owner, p restorepoint.Point) bool {
	return owner.Owns(p.UUID, p.Capture) || c.inherits(a, p)
}

// List returns the points of a guest with their status, oldest first. The guest need not exist.
func (c *Catalog) List(guest string) []restorepoint.Point {
	return c.Evaluate(guest, pointsOf(c.listed()[guest]))
}

// All returns the points of all guests.
func (c *Catalog) All() (all []restorepoint.Point) {
	pages := c.listed()
	for _, guest := range slices.Sorted(maps.Keys(pages)) {
		all = append(all, c.Evaluate(guest, pointsOf(pages[guest]))...)
	}
	return all
}

// ownBackups caches a result of Backups, which every status needs for every guest.
type ownBackups struct {
	pages  []page
	owner  restorepoint.Owner
	points []restorepoint.Point
}

// Backups returns a guest's own backups, oldest first and without Status. The result is shared and read-only.
func (c *Catalog) Backups(a *raftstate.Assignment) []restorepoint.Point {
	pages := c.cachedPages()[a.Guest]
	if pages == nil {
		return nil
	}
	owner := c.Owner(*a)
	c.mu.Lock()
	defer c.mu.Unlock()
	if b := c.backups[a.Guest]; b.owner == owner && samePages(b.pages, pages) {
		return b.points
	}
	points := pointsOf(pages)
	since := owner.Since(points)
	points = slices.DeleteFunc(points, func(p restorepoint.Point) bool {
		return p.Kind != restorepoint.Backup || len(p.Hosts) == 0 || !c.owns(a, owner, p) || owner.Forked(p, since)
	})
	restorepoint.Sort(points)
	c.backups[a.Guest] = ownBackups{pages, owner, points}
	return points
}

// Faults returns the damaged, lost and unreadable points of existing guests, and such site copies, by guest.
func (c *Catalog) Faults() (damaged, lost, unreadable map[string][]restorepoint.Point) {
	damaged, lost, unreadable = map[string][]restorepoint.Point{}, map[string][]restorepoint.Point{}, map[string][]restorepoint.Point{}
	for guest, pages := range c.listed() {
		if !slices.ContainsFunc(pages, func(p page) bool { return p.faulty }) {
			continue
		}
		points := c.monitored(guest, pointsOf(pages))
		if found := restorepoint.Lost(points); found != nil {
			lost[guest] = found
		}
		for _, p := range points {
			if p.Status == restorepoint.Damaged {
				damaged[guest] = append(damaged[guest], p)
			} else if p.Status == restorepoint.Unavailable && p.Unreadable != "" {
				unreadable[guest] = append(unreadable[guest], p)
			}
		}
	}
	return damaged, lost, unreadable
}

// monitored is Evaluate for the points that can raise alarms.
func (c *Catalog) monitored(guest string, points []restorepoint.Point) (kept []restorepoint.Point) {
	_, exists := c.deps.Node.Guest(guest)
	for _, p := range c.Evaluate(guest, points) {
		if p.Kind == restorepoint.SiteCopy { // a guest of this site may have the same name
			kept = append(kept, p.WithStatus(c.reachable))
		} else if exists {
			kept = append(kept, p)
		}
	}
	return kept
}

// Evaluate sets the status of a guest's points and sorts them, in place.
func (c *Catalog) Evaluate(guest string, points []restorepoint.Point) []restorepoint.Point {
	a, exists := c.deps.Node.Guest(guest)
	owner := c.Owner(a)
	var since time.Time
	if slices.ContainsFunc(points, func(p restorepoint.Point) bool { return p.Cluster != owner.Cluster }) {
		since = owner.Since(append(pointsOf(c.listed()[guest]), points...)) // these may be of one directory only
	}
	for i, p := range points {
		if points[i] = p.WithStatus(c.reachable); exists && p.Name == "" && (!c.owns(&a, owner, p) || owner.Forked(p, since)) {
			points[i].Status = restorepoint.OtherGuest
		}
	}
	restorepoint.Sort(points)
	return points
}

func (c *Catalog) reachable(host string) bool {
	return host == c.deps.Config.Name || c.deps.Gossip.State(host) == gossip.Alive && c.isMember(host)
}

func (c *Catalog) isMember(host string) bool {
	_, is := c.deps.Node.Member(host)
	return is
}
