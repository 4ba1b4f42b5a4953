// Package sitesync sends planned backups to another cluster (send.go), receives such copies (receive.go), reusing local
// data where possible (seeds.go), and restores guests from them (failover.go). A heartbeat (heartbeat.go) keeps a site
// whose guests have failed over from booting them (boot.go). Both sites list the copies as restore points (points.go),
// and the receiver deletes old ones (retention.go). Standby disks are updated from the running guests (standby*.go) and
// checked (tend.go). A planned move (move.go, movein.go), the way back (returnlink.go) and site tests (rehearse.go) build on
// them. Package site makes the decisions.
//
// Invariants: No guest waits for a sender. A receiver trusts nothing that it is sent, and offers no request
// that reads data, or replaces or deletes a retained copy. A copy counts only after all of it has been
// verified against its checksums.
package sitesync

import (
	"context"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/backup/backupjobs"
	"github.com/pollux-ha/pollux/cluster/backup/catalog"
	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/cluster/backup/keyring"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/cluster/site/standby"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	pollInterval = 500 * time.Millisecond
	// callTimeout limits the wait for the cluster, and for calls made while a user waits for a response.
	callTimeout    = 20 * time.Second
	maxErrorLength = 1000
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config    *config.Config
	Identity  *pki.Identity
	Log       *zap.Logger
	Tasks     *taskgroup.Group
	Node      *consensus.Node
	Keyring   *keyring.Keyring
	Gossip    *gossip.List
	Backups   *backupjobs.Jobs
	Catalog   *catalog.Catalog
	DiskJobs  *diskjobs.Manager
	Operators *operations.Log
	Records   *eventqueue.Recorder
	Events    *audit.Log // for events that must be logged before the action
	Cluster   string     // its ID
	Standbys  *standby.Store
	Peers     *peers.Client
	// Supervisors runs the guests of site tests.
	Supervisors *supervisor.Host
}

// Operator does what an administrator could, with the same checks. operator is who is recorded as doing it.
type Operator interface {
	// PlanFailover completes the steps, and sorts them into start order.
	PlanFailover(ctx context.Context, t *site.Site, m site.Mapping, found []Step, operator string) []Step
	// The others return once the operation has begun.
	Stop(ctx context.Context, guest, operator string) error
	Start(ctx context.Context, guest, operator string) error
	Snapshot(ctx context.Context, guest, name, note, operator string) error
	SetHardware(ctx context.Context, guest string, h raftstate.Hardware, operator string) error
}

// Attach provides the Operator, which exists only once the API is served.
func (s *Sites) Attach(o Operator) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.attached = o
}

// operator returns nil before Attach.
func (s *Sites) operator() Operator {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.attached
}

func (s *Sites) alive(host string) bool {
	return host == s.deps.Config.Name || s.deps.Gossip.State(host) == gossip.Alive
}

// Sites manages a member's connections to other sites.
type Sites struct {
	deps    Deps
	testing atomic.Pointer[runningTest]

	mu        sync.Mutex
	attached  Operator
	serving   map[string]bool // sites for which a task runs
	contacts  map[string]*contact
	receivers map[string]*receiver
	failovers map[string][]site.Taken
}

// New returns a Sites.
func New(p Deps) *Sites {
	return &Sites{deps: p, serving: map[string]bool{}, contacts: map[string]*contact{}, receivers: map[string]*receiver{}, failovers: map[string][]site.Taken{}}
}

func (s *Sites) all() []site.Site { return s.deps.Catalog.Sites() }

// Find returns a site by name.
func (s *Sites) Find(name string) (site.Site, error) {
	t, is := site.Of(s.deps.Node.Document(site.Kind, name))
	if !is {
		return t, errdefs.Errorf("there is no site %s: `pollux site list` shows them", textfmt.Shell(name))
	}
	return t, nil
}

// isCurrent reports whether a site has been neither changed nor removed.
func (s *Sites) isCurrent(t *site.Site) bool {
	now, err := s.Find(t.Name)
	now.Version = t.Version
	return err == nil && reflect.DeepEqual(&now, t)
}

// Status returns the status of all sites.
func (s *Sites) Status(now time.Time) []site.Status {
	all := []site.Status{}
	for _, t := range s.all() {
		guests := map[string]site.Guest{}
		sent := s.guests(&t)
		for _, guest := range slices.Concat(sent, s.recorded(&t)) {
			g := site.Guest{Record: s.record(&t, guest)}
			a, exists := s.deps.Node.Guest(guest)
			if t.To != nil && exists {
				g.Moved = g.TakenOver && (g.IsKept(&a) || s.move(&t).BlocksBoots())
				g.StandbyOnly = s.deps.Backups.State(&a).Plan == nil
			} else {
				g.StandbyOnly = g.HasStandby
			}
			// A guest that is no longer sent can still run twice.
			if slices.Contains(sent, guest) || (g.TakenOver || g.Unchecked) && exists && s.covers(&t, &a) {
				guests[guest] = g
			}
		}
		report := s.report(&t)
		st := t.Status(guests, report, now)
		if st.Move = s.move(&t); !t.TakenOver.IsZero() {
			st.Takeover = report.Failover
		}
		st.Test = s.testReport(&t)
		st.NextTest, st.TestProblem = t.NextTest(st.Test, now), t.TestProblem(st.Test, now)
		all = append(all, st)
	}
	return all
}

// guests returns the guests that are sent to a site, or have come from it.
func (s *Sites) guests(t *site.Site) (names []string) {
	if t.From != nil {
		return s.recorded(t)
	}
	if len(t.To.Guests) > 0 {
		return t.To.Guests
	}
	for a := range s.deps.Node.EachGuest() {
		names = append(names, a.Guest)
	}
	return slices.DeleteFunc(names, func(guest string) bool {
		a, exists := s.deps.Node.Guest(guest)
		return !exists || !s.sends(t, &a)
	})
}

// sends reports whether a guest is sent to a site. A return link has those that have come from there.
func (s *Sites) sends(t *site.Site, a *raftstate.Assignment) bool {
	switch {
	case !t.Retains():
		from, _ := s.opposite(t)
		return !s.record(&from, a.Guest).Taken.IsZero()
	case len(t.To.Guests) > 0:
		return slices.Contains(t.To.Guests, a.Guest)
	}
	return t.To.RPO(a.Guest) > 0 || s.deps.Backups.State(a).Plan != nil
}

// recorded returns the guests that have a record for a site.
func (s *Sites) recorded(t *site.Site) (names []string) {
	for _, d := range s.deps.Node.Documents(site.RecordKind) {
		if guest, is := strings.CutPrefix(d.Name, t.RecordName("")); is {
			names = append(names, guest)
		}
	}
	return names
}

func (s *Sites) record(t *site.Site, guest string) site.Record {
	return t.Record(s.deps.Node.Document(site.RecordKind, t.RecordName(guest)))
}

// update changes the record of a guest, unless its site was changed meanwhile.
func (s *Sites) update(ctx context.Context, t *site.Site, guest string, change func(*site.Record)) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for {
		d := s.deps.Node.Document(site.RecordKind, t.RecordName(guest))
		r := t.Record(d)
		before := r
		if change(&r); reflect.DeepEqual(before, r) || !s.isCurrent(t) {
			return nil
		}
		// Retry only after a concurrent change.
		if err := s.deps.Node.Post(ctx, d, r, ""); err == nil || s.deps.Node.Document(d.Kind, d.Name).Version == d.Version {
			return err
		}
	}
}

func (s *Sites) forget(ctx context.Context, t *site.Site, guest string) error {
	return s.deps.Node.Post(ctx, s.deps.Node.Document(site.RecordKind, t.RecordName(guest)), nil, "")
}

// note writes the outcome of a copy to the event log.
func (s *Sites) note(t *site.Site, guest, outcome string, detail map[string]any) {
	detail["site"], detail["outcome"] = t.Name, outcome
	s.deps.Records.Note(audit.SiteCopy, guest, 0, detail)
}

// Run sends and maintains this host's copies until ctx ends. Each site has its own task, so that a dead link or a hung
// file server blocks no other.
func (s *Sites) Run(ctx context.Context) {
	for cleaned := (time.Time{}); throttle.Sleep(ctx, pollInterval); {
		if time.Since(cleaned) > sweepInterval && s.deps.Node.Current() {
			cleaned = time.Now()
			s.deps.Tasks.Go(s.cleanStaging)
		}
		for _, t := range s.all() {
			s.mu.Lock()
			idle := !s.serving[t.Name]
			s.serving[t.Name] = true
			s.mu.Unlock()
			if idle {
				s.deps.Tasks.Go(func() { s.serve(ctx, &t) })
			}
		}
	}
}

// serve runs the background work for a site until the site is changed.
func (s *Sites) serve(ctx context.Context, t *site.Site) {
	ctx, cancel := context.WithCancel(ctx)
	repeat := func(work func()) {
		go func() { // not waited for: a file server that hangs must not block the heartbeat of the new settings
			for more := true; more; more = throttle.Sleep(ctx, pollInterval) {
				if s.deps.Node.Current() {
					work()
				}
			}
		}()
	}
	if t.To != nil && !t.Paused {
		l, h := newClient(s, t), heartbeat{client: newClient(s, t)}
		defer l.http.CloseIdleConnections()
		defer h.http.CloseIdleConnections()
		v := mover{client: l}
		repeat(func() { h.tick(ctx, l.changed.Swap(false)) })
		repeat(func() { l.startTransfers(ctx) })
		repeat(func() { v.tick(ctx) })
	}
	if s.receivesHere(t) {
		s.receiver(t.Name).recheck.Store(true) // the mapping may have changed
		repeat(func() { s.tend(ctx, t); throttle.Sleep(ctx, tendInterval-pollInterval) })
		repeat(func() { s.endOutages(ctx, t) })
		repeat(func() { s.startDueTest(ctx, t) })
	}
	if t.From != nil && t.Retains() {
		s.receiver(t.Name).stale.Store(true) // the retention may have changed
		failed := map[string]time.Time{}
		repeat(func() { s.sweep(ctx, t) })
		repeat(func() { s.pruneDue(ctx, t, failed) })
	}
	for more := true; more; {
		more = throttle.Sleep(ctx, pollInterval) && s.isCurrent(t)
	}
	cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.serving, t.Name)
}
