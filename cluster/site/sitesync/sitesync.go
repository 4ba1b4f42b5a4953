// Package sitesync sends planned backups to another cluster (send.go), receives such copies (receive.go), reusing local
// data where possible (seeds.go), and restores guests from them (failover.go). A heartbeat (heartbeat.go) keeps a site
// whose guests have failed over from booting them (boot.go). Both sites list the copies as restore points (points.go),
// and the receiver deletes old ones (retention.go). Standby disks are updated from the running guests (standby*.go) and
// checked (tend.go). A planned move (move.go, movein.go) and the way back (returnlink.go) build on them. Package site makes
// the decisions.
//
// Invariants: No guest waits for a sender. A receiver trusts nothing that it is sent, and offers no request
// that reads data, or replaces or deletes a retained copy. A copy counts only after all of it has been
// verified against its checksums.
package sitesync

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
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
}

// Operator does what an administrator could, with the same checks. operator is who is recorded as doing it.
type Operator interface {
	// PlanFailover completes the steps, and sorts them into start order.
	PlanFailover(ctx context.Context, t *site.Site, m site.Mapping, found []Step, operator string) []Step
	// The others return once the operation has begun.
	Stop(ctx context.Context, guest, operator string) error
	Start(ctx context.Context, guest, operator string) error
	Snapshot(ctx context.Context, guest, name, note, operator string) error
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
	deps Deps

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

// change logs an operation on a site and applies it. If to is nil, the site is removed.
func (s *Sites) change(ctx context.Context, name string, to *site.Site, operator, what string, detail map[string]any) error {
	old := s.deps.Node.Document(site.Kind, name)
	detail["site"] = name
	if was, err := s.Find(name); err == nil {
		detail["before"] = was.Settings
	}
	if err := s.deps.Operators.Record(ctx, operator, "", what, detail); err != nil {
		return err
	}
	if to == nil {
		return s.deps.Node.Post(ctx, old, nil, operations.Name(operator))
	}
	return s.deps.Node.Post(ctx, old, to, operations.Name(operator))
}

// replaced returns the site that new settings replace, or the zero value.
func (s *Sites) replaced(set site.Settings) (site.Site, error) {
	old, err := s.Find(set.Name)
	switch {
	case err == nil && !old.Retains():
		return old, errdefs.Errorf("%s is the return link of the site %s, and has no settings", set.Name, old.ReturnOf)
	case err != nil && len(slices.DeleteFunc(s.all(), func(t site.Site) bool { return !t.Retains() })) >= site.MaxSites:
		return old, errdefs.Errorf("the limit of %d sites is reached", site.MaxSites)
	case err == nil && (old.To == nil) != (set.To == nil):
		return old, errdefs.Errorf("the site %s is configured for the opposite direction: use a separate name for this one", set.Name)
	}
	return old, nil
}

// CheckAccept returns the site for Accept, or an error if this host can't receive its copies.
func (s *Sites) CheckAccept(ctx context.Context, set site.Settings) (t site.Site, err error) {
	old, err := s.replaced(set)
	if err != nil {
		return t, err
	}
	switch set.From.Host = s.deps.Config.Name; {
	case s.deps.Identity.Role() != pki.RoleHost:
		return t, errdefs.Errorf("a witness stores no site copies: run this command on the host that will store them")
	case s.deps.Config.APIAddress == "":
		return t, errdefs.Errorf("copies arrive at api_address, and %s has none: set it in its configuration", set.From.Host)
	case old.From != nil && (old.From.Host != set.From.Host || old.From.Directory != set.From.Directory):
		return t, errdefs.Errorf("the copies of %s are in %s on %s: run the command there and with that directory, or remove the site first", old.Name, textfmt.Shell(old.From.Directory), old.From.Host)
	}
	t = site.Site{Settings: set, Since: time.Now().UTC()}
	if old.From != nil {
		t.Since, t.Follows = old.Since, old.Follows
	}
	probeCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := taskgroup.UnlessHung(probeCtx, func() (any, error) { return nil, s.checkDirectory(set.From.Directory, set.From.LockSeconds > 0) }); err != nil {
		return t, errdefs.At("directory", errdefs.Errorf("%s can't keep copies in %s: %w", set.From.Host, textfmt.Shell(set.From.Directory), err))
	}
	if _, err := taskgroup.UnlessHung(probeCtx, func() (any, error) { return nil, s.checkDirectory(set.From.ReuseBackups, false) }); err != nil {
		return t, errdefs.At("reuse_backups", errdefs.Errorf("%s can't reuse the backups in %s: %w", set.From.Host, textfmt.Shell(set.From.ReuseBackups), err))
	}
	return t, s.CheckIdle(t.Name)
}

// CheckIdle returns an error while a failover of the site is in progress.
func (s *Sites) CheckIdle(name string) error {
	if s.failingOver(name) {
		return errdefs.Errorf("a failover of site %s is already in progress", name)
	}
	return nil
}

// Accept makes this host receive the copies of a site, and returns the site's token. It invalidates an earlier token,
// and ends the refusal of copies after a site failover.
func (s *Sites) Accept(ctx context.Context, t site.Site, operator string) (token string, err error) {
	probeCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := taskgroup.UnlessHung(probeCtx, func() (any, error) { return nil, s.makeDirectory(&t) }); err != nil {
		return "", errdefs.Errorf("%s can't keep copies in %s: %w", t.From.Host, textfmt.Shell(t.From.Directory), err)
	}
	token = credential{s.deps.Identity.CAFingerprint(), t.From.Host, t.Name, rand.Text()}.text()
	t.Secret = hash(token)
	if err := s.change(ctx, t.Name, &t, operator, "accept-site", map[string]any{"settings": t.Settings}); err != nil {
		return "", err
	}
	return token, s.deps.Catalog.ApplySiteLocks(ctx, t.Name)
}

// Reconfigure gives an accepted site the settings of t. It keeps the token, and the refusal of copies after a site
// failover.
func (s *Sites) Reconfigure(ctx context.Context, t site.Site, operator string) error {
	old, err := s.Find(t.Name)
	if err != nil {
		return err
	}
	old.Settings = t.Settings
	if err := s.change(ctx, t.Name, &old, operator, "accept-site", map[string]any{"settings": t.Settings}); err != nil {
		return err
	}
	return s.deps.Catalog.ApplySiteLocks(ctx, t.Name)
}

// CheckSend returns the site for Send. It contacts the site now, while the user can still see an error. Without a token
// it keeps the current one.
func (s *Sites) CheckSend(ctx context.Context, set site.Settings, token string) (t site.Site, err error) {
	old, err := s.replaced(set)
	if err != nil {
		return t, err
	}
	if token == "" {
		token = old.Secret
	}
	c, err := parseCredential(token)
	if err != nil {
		return t, errdefs.At("token", errdefs.Errorf("%w", err))
	}
	if c.cluster == s.deps.Identity.CAFingerprint() {
		return t, errdefs.At("token", errdefs.Errorf("the token is from this cluster: run this command at the site that runs the guests"))
	}
	for _, guest := range set.To.Guests {
		if old.To != nil && slices.Contains(old.To.Guests, guest) { // it may have been deleted since
			continue
		}
		a, err := s.deps.Node.Find(guest)
		if err != nil {
			return t, errdefs.At("guests", err)
		}
		if err := s.deps.Backups.HasPlan(&a); err != nil && set.To.RPO(guest) == 0 {
			return t, errdefs.At("guests", fmt.Errorf("%s: %w", guest, err))
		}
	}
	t = site.Site{Settings: set, Since: time.Now().UTC(), Secret: c.text()}
	if was, err := parseCredential(old.Secret); err == nil && was.cluster == c.cluster && was.host == c.host && was.site == c.site {
		t.Since = old.Since
	}
	if set.To.ReturnHost = ""; old.To != nil && old.To.ReturnAddress == set.To.ReturnAddress {
		set.To.ReturnHost = old.To.ReturnHost
	} else if set.To.ReturnAddress != "" {
		if set.To.ReturnHost = s.deps.Config.Name; s.deps.Config.APIAddress == "" || s.deps.Identity.Role() != pki.RoleHost {
			return t, errdefs.At("return_address", errdefs.Errorf("run this command on the host whose api_address that is"))
		}
	}
	l := newClient(s, &t)
	defer l.http.CloseIdleConnections()
	answer, err := l.greet(ctx, Greeting{})
	if refusal, _ := errors.AsType[refusedError](err); refusal.TakenOver && t.Secret == old.Secret && refusal.Report.Standby != nil {
		return t, nil // the guests will come back
	}
	if err = cmp.Or(err, s.checkEncrypts(answer)); err != nil {
		return t, errdefs.Errorf("%w", err)
	}
	if set.To.HasRPO() && answer.Report.Standby == nil {
		return t, errdefs.At("rpo_seconds", errdefs.Errorf("an RPO needs standby disks: enable them at the other site with `pollux site accept --standby`"))
	}
	return t, nil
}

// Send enables sending planned backups to a site.
func (s *Sites) Send(ctx context.Context, t site.Site, operator string) error {
	if err := s.change(ctx, t.Name, &t, operator, "send-to-site", map[string]any{"settings": t.Settings}); err != nil {
		return err
	}
	return s.noteRunning(ctx, &t)
}

// CheckRevoke returns the site for Revoke.
func (s *Sites) CheckRevoke(name string) (site.Site, error) {
	t, err := s.Find(name)
	if err == nil && t.From == nil {
		err = errdefs.Errorf("copies are sent to %s, so only that site can revoke its token: `pollux site remove %[1]s` stops sending", textfmt.Shell(name))
	}
	return t, err
}

// Revoke invalidates the token of a site. Its copies stay, and can still be used for a site failover.
func (s *Sites) Revoke(ctx context.Context, t site.Site, operator string) error {
	t.Secret, t.RevokedSecret = "", cmp.Or(t.Secret, t.RevokedSecret)
	return s.change(ctx, t.Name, &t, operator, "revoke-site", map[string]any{})
}

// Remove removes a site and its return link. No file is deleted.
func (s *Sites) Remove(ctx context.Context, t site.Site, operator string) error {
	if back, linked := s.opposite(&t); linked && t.Retains() {
		if err := s.Remove(ctx, back, operator); err != nil {
			return err
		}
	}
	if d := s.deps.Node.Document(site.MoveKind, t.Name); d.Version != 0 {
		if err := s.deps.Node.Post(ctx, d, nil, ""); err != nil {
			return err
		}
	}
	if err := s.saveRetention(ctx, &t); err != nil {
		return err
	}
	err := s.change(ctx, t.Name, nil, operator, "remove-site", map[string]any{})
	for _, guest := range s.recorded(&t) {
		if err == nil {
			err = cmp.Or(s.listOffsite(ctx, &t, guest, nil), s.forget(ctx, &t, guest))
		}
	}
	return err
}
