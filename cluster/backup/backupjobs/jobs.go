// Package backupjobs runs backup plans and records each successful backup in the cluster. Package backupplan decides
// what is due on which host. Snapshot schedules run in the same way (snapshots.go).
//
// Invariants: A planned backup starts only after the cluster has committed this host's claim, and is aborted if the
// claim is lost. Old backups are deleted only after a new good one is recorded or their target is full, and once the
// remaining ones have been verified. A hung file system blocks only the backups into its directory, not other backups or the daemon's shutdown.
package backupjobs

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/catalog"
	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/cluster/backup/keyring"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// retryInterval is the delay before a failed update of a record is retried.
	retryInterval = 500 * time.Millisecond
	// postTimeout limits the wait for a commit where giving up is harmless.
	postTimeout = 10 * time.Second
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config      *config.Config
	Cluster     string // cluster ID
	Log         *zap.Logger
	Tasks       *taskgroup.Group
	Node        *consensus.Node
	Keyring     *keyring.Keyring
	Gossip      *gossip.List
	Peers       *peers.Client
	Supervisors *supervisor.Host
	DiskJobs    *diskjobs.Manager
	Catalog     *catalog.Catalog
	Operators   *operations.Log
	Records     *eventqueue.Recorder
	Events      *audit.Log // for events that must be logged before the action
}

// Jobs runs the backups of a member.
type Jobs struct {
	deps    Deps
	jobKind jobKind
	began   time.Time
	// policiesApplied is the log index as of which ApplyPolicies has completed.
	policiesApplied uint64

	mu      sync.Mutex
	planned map[string]*attempt // by guest
	manual  map[string]int      // number of running manual backups, by guest
}

// jobKind holds what differs between backup plans and snapshot schedules.
type jobKind struct {
	planKind, recordKind string
	read                 func(a *raftstate.Assignment, plan, record docstore.Document) backupplan.State
	sources              func(*raftstate.Assignment) []string
	make                 func(*attempt, context.Context) (backupplan.Backup, error)
	prune                func(*attempt, context.Context) error
	note                 func(r *eventqueue.Recorder, guest, outcome string, detail map[string]any)
}

// New returns the Jobs for backup plans.
func New(p Deps) *Jobs {
	return newJobs(p, jobKind{backupplan.PlanKind, backupplan.RecordKind, backupplan.Read, backupplan.Sources, (*attempt).makeBackup, (*attempt).prune, noteBackup})
}

func newJobs(p Deps, c jobKind) *Jobs {
	return &Jobs{deps: p, jobKind: c, began: time.Now(), planned: map[string]*attempt{}, manual: map[string]int{}}
}

// packs reports whether new backups are packed.
func (j *Jobs) packs() bool { return j.deps.Node.CheckLevel(backupplan.PackedLevel) == nil } // until level 6

// Supported returns a plan with the defaults that the cluster's level allows.
func (j *Jobs) Supported(p backupplan.Plan) backupplan.Plan {
	if !j.packs() {
		return p.Chained()
	}
	p.ChainChosen = p.FullEvery == backupplan.ChainLength
	return p
}

// upgraded applies Plan.Upgraded to a state that was just read, if the cluster's level allows it.
func (j *Jobs) upgraded(s backupplan.State) backupplan.State {
	if s.Plan != nil && s.Plan.Plan != s.Plan.Upgraded() && j.packs() {
		s.Plan.Plan = s.Plan.Upgraded()
	}
	return s
}

// State returns the replicated backup state of a guest.
func (j *Jobs) State(a *raftstate.Assignment) backupplan.State {
	s, _ := j.current(a)
	return s
}

// current is like read, but corrects the state with the catalog.
func (j *Jobs) current(a *raftstate.Assignment) (s backupplan.State, record docstore.Document) {
	if s, record = j.read(a); j.jobKind.planKind == backupplan.PlanKind {
		s = s.WithCatalog(j.deps.Catalog.Backups(a), time.Now())
	}
	return s, record
}

func (j *Jobs) read(a *raftstate.Assignment) (s backupplan.State, record docstore.Document) {
	record = j.deps.Node.Document(j.jobKind.recordKind, a.Guest)
	return j.upgraded(j.jobKind.read(a, j.deps.Node.Document(j.jobKind.planKind, a.Guest), record)), record
}

// update changes the record of a guest, retrying until it succeeds or ctx ends. change may be called repeatedly, so it
// must be idempotent.
func (j *Jobs) update(ctx context.Context, a *raftstate.Assignment, change func(*backupplan.State) error) error {
	for {
		if now, exists := j.deps.Node.Guest(a.Guest); !exists || now.Created != a.Created {
			return errdefs.ErrNoGuest
		}
		s, document := j.read(a)
		before := s.Record
		if err := change(&s); err != nil || reflect.DeepEqual(before, s.Record) {
			return err
		}
		if err := j.deps.Node.Post(ctx, document, s.Record, ""); err == nil || !throttle.Sleep(ctx, retryInterval) {
			return err
		}
	}
}

// due is a guest whose backup is due on this host.
type due struct {
	guest  raftstate.Assignment
	state  backupplan.State
	record docstore.Document
}

// StartDue starts the attempts that are due on this host, and fails those whose host is gone.
func (j *Jobs) StartDue(ctx context.Context) error {
	var all []due
	now := time.Now()
	for _, name := range j.guests() {
		a, exists := j.deps.Node.Guest(name)
		if !exists {
			continue
		}
		// Sample this before reading the record, so that an attempt that ends in between does not appear interrupted.
		j.mu.Lock()
		mine := j.planned[name]
		f := backupplan.Facts{Self: j.deps.Config.Name, Now: now, Working: mine != nil || j.manual[name] > 0}
		j.mu.Unlock()
		s, record := j.current(&a)
		if mine != nil && !s.Holds(mine.claim) {
			mine.cancel(errClaimLost)
		}
		f.Sources = slices.DeleteFunc(j.jobKind.sources(&a), func(host string) bool { return !j.alive(host) })
		f.ClaimLost = s.Claim != nil && j.gone(s.Claim.Host)
		switch s.Decide(f) {
		case backupplan.Begin:
			all = append(all, due{a, s, record})
		case backupplan.Interrupted:
			host, why := s.Claim.Host, "its daemon or host stopped before the backup was complete"
			s.Fail(why, now)
			if j.post(ctx, record, s.Record) {
				j.note(name, "failed", map[string]any{"host": host, "error": why})
				j.startTask(ctx, name).End(fmt.Errorf("%s: %s", host, why))
			}
		case backupplan.Wait:
			if f.Working && s.Claim == nil && s.Plan != nil && s.Due(now) {
				j.wait(ctx, due{a, s, record}, "the guest's previous backup is being copied, verified or pruned")
			}
		}
	}
	// Start the one that has waited longest first.
	slices.SortStableFunc(all, func(a, b due) int { return a.state.Next(now).Compare(b.state.Next(now)) })
	for _, d := range all {
		j.begin(ctx, d)
	}
	return ctx.Err()
}

// guests returns the guests that have a plan or a record, since an attempt may outlive its plan.
func (j *Jobs) guests() (names []string) {
	for _, d := range append(j.deps.Node.Documents(j.jobKind.planKind), j.deps.Node.Documents(j.jobKind.recordKind)...) {
		names = append(names, d.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (j *Jobs) alive(host string) bool {
	return host == j.deps.Config.Name || j.deps.Gossip.State(host) == gossip.Alive
}

// gone reports whether a host is known to be down. It is not the opposite of alive: a daemon that has just started has
// not reached the other members yet.
func (j *Jobs) gone(host string) bool {
	return !j.alive(host) && (j.deps.Gossip.State(host) != gossip.Unknown || time.Since(j.began) > j.deps.Config.Timeouts.Standby.D())
}

// post replaces a record, unless another host has changed it first, and reports whether it succeeded. The next poll
// picks up the actual outcome.
func (j *Jobs) post(ctx context.Context, old docstore.Document, r backupplan.Record) bool {
	ctx, cancel := context.WithTimeout(ctx, postTimeout)
	defer cancel()
	err := j.deps.Node.Post(ctx, old, r, "")
	if err != nil {
		j.deps.Log.Debug("update the backup history", zap.String("guest", old.Name), zap.Error(err))
	}
	return err == nil
}

// startTask starts the task of a planned backup. It returns nil for a snapshot, whose disk job is the task.
func (j *Jobs) startTask(ctx context.Context, guest string) *operations.Task {
	if j.jobKind.planKind != backupplan.PlanKind {
		return nil
	}
	return j.deps.Operators.Start(ctx, tasks.PlannedBackup.Task("backup", guest, ""))
}

// note writes an outcome of a plan to the event log.
func (j *Jobs) note(guest, outcome string, detail map[string]any) {
	j.jobKind.note(j.deps.Records, guest, outcome, detail)
}

func noteBackup(r *eventqueue.Recorder, guest, outcome string, detail map[string]any) {
	detail["outcome"] = outcome
	r.Note(audit.BackupPlan, guest, 0, detail)
}

// StartManual starts a user-requested backup on this host. It is recorded in the cluster once it is complete.
func (j *Jobs) StartManual(ctx context.Context, o diskjobs.BackupRequest) error {
	guest := o.Guest
	a, err := j.deps.Node.Find(guest)
	if err != nil {
		return err
	}
	run, err := j.deps.DiskJobs.BeginBackup(ctx, o)
	if err != nil {
		return err
	}
	count := func(n int) {
		j.mu.Lock()
		defer j.mu.Unlock()
		if j.manual[guest] += n; j.manual[guest] == 0 {
			delete(j.manual, guest)
		}
	}
	count(1)
	task := j.deps.Operators.Start(ctx, tasks.Backup.Task("backup", guest, ""))
	j.deps.Tasks.Go(func() {
		defer count(-1)
		ctx := j.deps.Tasks.Context()
		b, err := j.await(ctx, o.Directory, run)
		if task.End(err); err != nil {
			return // the user gets the error from the process or the job
		}
		if err := j.update(ctx, &a, func(s *backupplan.State) error { s.Last = &b; return nil }); err != nil {
			j.deps.Log.Info("a backup could not be recorded", zap.String("guest", guest), zap.Error(err))
		}
	})
	return nil
}

// await waits for the end of a backup.
func (j *Jobs) await(ctx context.Context, dir string, run diskjobs.BackupRun) (backupplan.Backup, error) {
	began := time.Now()
	made, err := taskgroup.UnlessHung(ctx, func() (diskjobs.BackupResult, error) { return run(ctx) })
	return backupplan.Backup{
		At: made.Time.Truncate(time.Millisecond), Host: j.deps.Config.Name, Directory: dir, Number: made.Number, Bytes: made.Bytes, Seconds: time.Since(began).Seconds(),
		Stopped: made.Stopped, Term: raftstate.Term(made.Term),
	}, err
}

// StopLocal cancels this host's backup of a guest. A planned backup is not retried before its next scheduled time.
func (j *Jobs) StopLocal(ctx context.Context, guest, by string) error {
	j.mu.Lock()
	mine := j.planned[guest]
	j.mu.Unlock()
	if mine != nil {
		mine.cancel(errStopped)
		return nil
	}
	return j.deps.DiskJobs.StopBackup(ctx, guest, by, "")
}

var (
	errStopped   = errors.New("cancelled by a user")
	errReturned  = errors.New("the missing backup has returned")
	errClaimLost = errors.New("another host has marked the backup as aborted")
)
