// Package drillrunner runs drills of the guests whose replicas are on this host, on request or on schedule.
//
// Invariants: A host runs one drill at a time, and only while it has memory to spare. A drill that has started gets an
// outcome in the document store and an event. If this daemon exits, the next one records them, unless another host has
// drilled the guest by then. Only its requester waits for a drill.
package drillrunner

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config      *config.Config
	Log         *zap.Logger
	Tasks       *taskgroup.Group
	Node        *consensus.Node
	Supervisors *supervisor.Host
	Records     *eventqueue.Recorder
	Operators   *operations.Log
	// SavesMemory reports a running snapshot with memory, which a drill would abort.
	SavesMemory func(guest string) bool
}

// Drills runs the drills of this host.
type Drills struct {
	deps Deps

	mu      sync.Mutex
	current *run // nil if none is running
}

// New returns a Drills.
func New(p Deps) *Drills { return &Drills{deps: p} }

// Status returns this member's view of a guest's drills, or nil if there were none and none is planned.
func Status(node *consensus.Node, a *raftstate.Assignment) *drill.Status {
	return drill.Of(a, node.Document(drill.RecordKind, a.Guest), node.Document(drill.PlanKind, a.Guest), time.Now())
}

// Check returns an error if a guest can't be drilled, as far as any member can determine.
func Check(a raftstate.Assignment, r drill.Request) (drill.Setup, error) {
	s, err := r.For(a.Spec)
	if err != nil {
		return s, fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	if a.Mode != raftstate.Protected {
		return s, fmt.Errorf("%w: it is %s, and a drill needs its replica", errdefs.ErrUnprotected, a.Mode)
	}
	if a.Mirrored && r.CompareSeconds > 0 {
		return s, fmt.Errorf("%w: the guest is mirrored, so a drill boots it and can't compare its responses: omit --compare, or try again when it is protected in checkpoints mode", errdefs.ErrRefused)
	}
	return s, nil
}

// Begin starts a drill. When it returns, the drill is in the document store.
func (d *Drills) Begin(ctx context.Context, guest, id string, q drill.Request) error {
	a, err := d.deps.Node.Find(guest)
	if err != nil {
		return err
	}
	if last := d.running(); last != nil && last.ctx.Err() != nil { // a user who has just seen its outcome may request the next one
		select {
		case <-last.done:
		case <-ctx.Done():
		}
	}
	r, err := d.claim(a, id, q)
	if err != nil {
		return err
	}
	if r.setup, err = d.check(a, q); err != nil {
		d.release(r)
		return err
	}
	return d.start(ctx, r, nil)
}

// Stop aborts a guest's drill, and returns when it has ended.
func (d *Drills) Stop(ctx context.Context, guest, operator string) error {
	r := d.running()
	if r == nil || r.guest.Guest != guest {
		return fmt.Errorf("%w: no drill of the guest is in progress on %s", errdefs.ErrRefused, d.deps.Config.Name)
	}
	r.stop(fmt.Errorf("%s %w", operator, errStopped))
	select {
	case <-r.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (d *Drills) running() *run {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.current
}

// claim makes a drill this host's current one, until release.
func (d *Drills) claim(a raftstate.Assignment, id string, q drill.Request) (*run, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.current != nil {
		return nil, fmt.Errorf("%w: %s runs one drill at a time, and that of %s is in progress", errdefs.ErrRefused, d.deps.Config.Name, d.current.guest.Guest)
	}
	r := &run{d: d, guest: a, done: make(chan struct{}), result: drill.Result{ID: id, Host: d.deps.Config.Name, Request: q, Began: time.Now(), State: drill.Copying, Booted: a.Mirrored}}
	r.ctx, r.stop = context.WithCancelCause(d.deps.Tasks.Context())
	d.current = r
	return r, nil
}

func (d *Drills) release(r *run) {
	d.mu.Lock()
	defer d.mu.Unlock()
	r.stop(nil)
	d.current = nil
	close(r.done)
}

// check adds to Check what only this host knows.
func (d *Drills) check(a raftstate.Assignment, q drill.Request) (drill.Setup, error) {
	s, err := Check(a, q)
	if err != nil {
		return s, err
	}
	host, commands := d.deps.Config.Name, d.deps.Config.Drills.Commands
	if a.Replica.Host != host {
		return s, fmt.Errorf("%w: the guest's replica is no longer on %s: run the command again", errdefs.ErrRefused, host)
	}
	for _, p := range s.Probes {
		if p.Command != "" && commands[p.Command] == nil {
			return s, fmt.Errorf("%w: the configuration of %s has no command %q under [drills.commands]; it has [%s]",
				errdefs.ErrRefused, host, p.Command, strings.Join(slices.Sorted(maps.Keys(commands)), ", "))
		}
	}
	if spare, known := sensors.ReadMemory("/proc").Without(d.deps.Supervisors.ReservedMemory(a.Guest)).Spare(); known && spare < s.MemoryBytes {
		return s, fmt.Errorf("%w: the drill may use %d MiB of memory (mostly the guest's, plus twice its buffer), but %s can spare %d MiB: reduce the buffer (--room), or free memory there",
			errdefs.ErrRefused, s.MemoryBytes>>20, host, spare>>20)
	}
	_, err = d.deps.Supervisors.Forkable(a)
	return s, err
}

// start posts a claimed drill and runs it. If unfit is not nil, the drill is aborted at once with that reason.
func (d *Drills) start(ctx context.Context, r *run, unfit error) error {
	err := d.closeOrphan(ctx, &r.guest, d.last(&r.guest))
	if err == nil {
		err = d.post(ctx, &r.guest, r.result, true)
	}
	if err == nil {
		r.task = d.deps.Operators.Start(ctx, tasks.Drill.Task("drill", r.guest.Guest, ""))
	}
	if unfit != nil {
		r.stop(unfit)
	}
	if err == nil && !d.deps.Tasks.Go(r.execute) {
		err = errdefs.ErrStopping
	}
	if err != nil {
		d.release(r)
	}
	return err
}

// last returns a guest's last drill as its host has posted it, or nil.
func (d *Drills) last(a *raftstate.Assignment) *drill.Result {
	return drill.RecordOf(a, d.deps.Node.Document(drill.RecordKind, a.Guest)).Last
}

// closeOrphan records a drill as aborted if an earlier daemon of this host has left it unfinished. This daemon must not
// be running it.
func (d *Drills) closeOrphan(ctx context.Context, a *raftstate.Assignment, last *drill.Result) error {
	if last == nil || last.Host != d.deps.Config.Name || last.Over() {
		return nil
	}
	last.State, last.Reason = drill.Aborted, "the daemon of that host has stopped"
	err := d.post(ctx, a, *last, false)
	if err == nil {
		d.note(a, *last, "")
		if last.Attempt > 0 { // a manual drill is listed through its operation
			d.deps.Operators.Start(context.Background(), tasks.Drill.Task("drill", a.Guest, "")).End(errors.New(last.Reason))
		}
	}
	return err
}

// post publishes a drill's state. Only the first post of a drill replaces another drill's result.
func (d *Drills) post(ctx context.Context, a *raftstate.Assignment, r drill.Result, first bool) error {
	old := d.deps.Node.Document(drill.RecordKind, a.Guest)
	record := drill.RecordOf(a, old)
	if !first && (record.Last == nil || record.Last.ID != r.ID || record.Last.Over()) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, d.deps.Config.Timeouts.Propose.D())
	defer cancel()
	return d.deps.Node.Post(ctx, old, record.With(r, time.Now()), "")
}

// StartDue starts the drills that are due here, closes those that an earlier daemon left, and removes the documents of
// deleted guests.
func (d *Drills) StartDue(ctx context.Context) (err error) {
	for _, document := range slices.Concat(d.deps.Node.Documents(drill.RecordKind), d.deps.Node.Documents(drill.PlanKind)) {
		if a, exists := d.deps.Node.Guest(document.Name); exists {
			err = d.checkGuest(ctx, a)
		} else {
			err = d.deps.Node.Post(ctx, document, nil, "")
		}
		if err != nil {
			return fmt.Errorf("guest %s: %w", document.Name, err)
		}
	}
	return nil
}

// checkGuest closes a guest's orphaned drill, and starts one that is due. It does nothing while another drill is
// running here.
func (d *Drills) checkGuest(ctx context.Context, a raftstate.Assignment) error {
	host := d.deps.Config.Name
	d.mu.Lock() // no drill begins or ends meanwhile
	busy, last := d.current != nil, d.last(&a)
	d.mu.Unlock()
	if busy {
		return nil
	}
	if err := d.closeOrphan(ctx, &a, last); err != nil {
		return err
	}
	s := Status(d.deps.Node, &a)
	if a.Mode != raftstate.Protected || a.Replica.Host != host || !s.Due(time.Now()) || d.deps.SavesMemory(a.Guest) {
		return nil
	}
	possible := s.Plan.Request
	if a.Mirrored {
		possible.CompareSeconds = 0 // the result mentions it
	}
	setup, unfit := d.check(a, possible)
	if errors.Is(unfit, errdefs.ErrUnreachable) || errors.Is(unfit, supervisor.ErrExported) {
		return nil // the daemon has only just started, or the export comes first
	}
	r, err := d.claim(a, rand.Text(), s.Plan.Request)
	if err != nil {
		return err // a drill has just been requested
	}
	r.setup, r.result.Attempt, r.result.PrimaryTerm = setup, s.NextAttempt(), a.PrimaryTerm
	return d.start(ctx, r, unfit)
}
