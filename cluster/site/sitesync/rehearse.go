package sitesync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/placement/admission"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/cluster/site/rehearsal"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// stopTestTimeout is how long a site failover waits for the guests of a test to free their memory.
const stopTestTimeout = 5 * time.Second

// runningTest is the one site test that a host runs at a time.
type runningTest struct {
	site string
	stop context.CancelCauseFunc
	done chan struct{}
}

// PlannedTest is a site test that has been checked.
type PlannedTest struct {
	// Guests are in start order. Those that can't be started have their outcome already.
	Guests   []site.TestedGuest
	runnable []rehearsal.Guest
}

// test returns the last test of a site, without its guests, or nil.
func (s *Sites) test(t *site.Site) *site.Test {
	last, err := docstore.Read[site.Test](s.deps.Node.Document(site.TestKind, t.Name))
	if err != nil || !last.Since.Equal(t.Since) {
		return nil
	}
	return &last
}

// testReport is test with the guests' results.
func (s *Sites) testReport(t *site.Site) *site.Test {
	last := s.test(t)
	for _, guest := range s.recorded(t) {
		if g := s.record(t, guest).Tested; last != nil && g != nil && g.Test == last.ID {
			if g.State == drill.Probing && !last.Running() {
				g.State, g.Reason = drill.Aborted, last.Reason
			}
			last.Guests = append(last.Guests, *g)
		}
	}
	return last
}

// Testing reports whether this host runs a site test.
func (s *Sites) Testing() bool { return s.testing.Load() != nil }

// PlanTest checks a test of some guests, or of all that a site failover would start.
func (s *Sites) PlanTest(ctx context.Context, t *site.Site, only []string) (p PlannedTest, err error) {
	if err := s.catchUp(ctx); err != nil { // otherwise its guests would fail for lack of a quorum
		return p, err
	}
	steps, err := s.testSteps(t, only)
	if err != nil {
		return p, err
	}
	var need uint64
	for _, step := range s.operator().PlanFailover(ctx, t, t.From.Mapping, steps, "") {
		if step.Stopped && len(only) == 0 {
			continue
		}
		result := site.TestedGuest{Guest: step.Guest, Time: step.Time, State: drill.Probing}
		if g, err := s.testedGuest(t, step); err != nil {
			result.State, result.Reason = drill.Failed, textfmt.Short(err.Error(), maxErrorLength)
		} else {
			result.Probes, p.runnable = len(g.Setup.Probes), append(p.runnable, g)
			need += g.Spec.MemoryBytes + uint64(g.Setup.RoomBytes)
		}
		p.Guests = append(p.Guests, result)
	}
	switch spare, known := sensors.ReadMemory("/proc").Without(s.deps.Supervisors.ReservedMemory("")).Spare(); {
	case len(p.Guests) == 0:
		return p, errdefs.Errorf("a site failover would start no guest of %s: `pollux site list` shows its standby disks", t.Name)
	case known && spare < need:
		return p, errdefs.Errorf("the test may use %s of memory, with the guests' write buffers, but %s can spare %s: test fewer guests with --guest",
			admission.Size(need), t.From.Host, admission.Size(spare))
	}
	return p, nil
}

func (s *Sites) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for !s.deps.Node.Current() {
		if !throttle.Sleep(ctx, jobPollInterval) {
			return consensus.ErrNoQuorum
		}
	}
	return s.deps.Catalog.CatchUp(ctx)
}

func (s *Sites) testSteps(t *site.Site, only []string) (steps []Step, err error) {
	switch running := s.testing.Load(); {
	case t.From == nil:
		return nil, errdefs.Errorf("the standby disks are at %s: run this command there", t.Name)
	case !s.receivesHere(t):
		return nil, errdefs.Errorf("the standby disks are on %s: run this command there", t.From.Host)
	case !t.From.Standby:
		return nil, errdefs.Errorf("a site test needs standby disks: enable them with `pollux site accept %s --standby`", textfmt.Shell(t.Name))
	case !t.TakenOver.IsZero():
		return nil, errdefs.Errorf("the guests of %s run here", t.Name)
	case running != nil:
		return nil, errdefs.Errorf("%s runs one site test at a time, and that of %s is in progress", t.From.Host, running.site)
	}
	all := s.deps.Standbys.Guests(t.Name)
	for _, guest := range only {
		if !slices.Contains(all, guest) {
			return nil, errdefs.At("guests", errdefs.Errorf("there are no standby disks of a guest %s", textfmt.Shell(guest)))
		}
	}
	for _, guest := range all {
		if chosen := slices.Contains(only, guest); chosen || len(only) == 0 && s.record(t, guest).Deleted.IsZero() {
			step, err := s.standbyStep(t, guest)
			if err != nil {
				step.Error = err.Error()
			}
			if chosen {
				step.Intent = site.Running
			}
			steps = append(steps, step)
		}
	}
	return steps, nil
}

// testedGuest returns an error if a site failover could not start a guest, or its probes can't run here.
func (s *Sites) testedGuest(t *site.Site, step Step) (g rehearsal.Guest, err error) {
	if step.Error != "" {
		return g, errors.New(step.Error)
	}
	g = rehearsal.Guest{Name: step.Guest, Spec: step.Spec, Timeout: drill.DefaultTimeout}
	if g.Standby, err = s.deps.Standbys.Guest(t.Name, step.Guest); err != nil {
		return g, err
	}
	point, _ := g.Standby.Point()
	g.After, g.Setup.RoomBytes = point.Description.Spec.StartAfter, drill.DefaultRoom(g.Spec)
	g.Spec.Identity.UUID = cmp.Or(g.Spec.Identity.UUID, point.Description.UUID)
	if plan := point.Description.Settings.Drills; plan != nil {
		if g.Setup, err = plan.Request.For(g.Spec); err != nil {
			return g, fmt.Errorf("its drill is invalid: %w", err)
		}
		g.NIC, g.Timeout = plan.Request.Card, plan.Request.Timeout()
	}
	for _, p := range g.Setup.Probes {
		if p.Command != "" && s.deps.Config.Drills.Commands[p.Command] == nil {
			return g, fmt.Errorf("the configuration of %s has no command %q under [drills.commands]", t.From.Host, p.Command)
		}
	}
	return g, nil
}

// StartTest begins a test and returns its ID. It does not wait.
func (s *Sites) StartTest(ctx context.Context, t site.Site, p PlannedTest, operator string) (string, error) {
	if err := s.deps.Operators.Record(ctx, operator, "", "test-site", map[string]any{"site": t.Name}); err != nil {
		return "", err
	}
	return s.startTest(ctx, &t, p, operations.Name(operator), nil)
}

// startTest records a test as aborted if unfit is not nil.
func (s *Sites) startTest(ctx context.Context, t *site.Site, p PlannedTest, operator string, unfit error) (string, error) {
	testCtx, stop := context.WithCancelCause(s.deps.Tasks.Context())
	running := &runningTest{t.Name, stop, make(chan struct{})}
	if !s.testing.CompareAndSwap(nil, running) {
		stop(nil)
		return "", errdefs.Errorf("another site test has just begun")
	}
	release := func() { stop(nil); s.testing.Store(nil); close(running.done) }
	test := site.Test{ID: consensus.NewID(), Since: t.Since, Operator: operator, Began: time.Now().UTC(), State: drill.Probing}
	if err := s.postTest(ctx, t, test); err != nil {
		release()
		return "", err
	}
	task := s.deps.Operators.Start(ctx, tasks.SiteTest.Task("test-site", "", t.Name))
	task.Cancellable(stop, auth.Administrator, auth.Operator)
	if !s.deps.Tasks.Go(func() {
		defer release()
		if test.State, test.Reason = drill.Aborted, fmt.Sprint(unfit); unfit == nil {
			test.State, test.Reason = site.Verdict(s.runTest(testCtx, t, test.ID, p, task))
		}
		task.End(s.endTest(s.deps.Tasks.Context(), t, test))
	}) {
		release()
		return "", errdefs.ErrStopping
	}
	return test.ID, nil
}

// runTest returns the guests' results.
func (s *Sites) runTest(ctx context.Context, t *site.Site, id string, p PlannedTest, task *operations.Task) []site.TestedGuest {
	all := slices.Clone(p.Guests)
	record := func(g site.TestedGuest) {
		if g.Test = id; g.State != drill.Probing {
			task.Step()
			s.noteTest(t, g.Guest, g.State, map[string]any{"id": id, "text": g.Description(), "standby": g.Time, "answer_seconds": g.AnswerSeconds})
		}
		now, err := s.Find(t.Name) // its settings may have changed
		if err == nil {
			err = s.update(s.deps.Tasks.Context(), &now, g.Guest, func(r *site.Record) { r.Tested = &g })
		}
		if err != nil {
			s.deps.Log.Info("the result of a site test is only in the event log", zap.String("guest", g.Guest), zap.Error(err))
		}
	}
	task.Progress(0, int64(len(all)), "")
	for _, g := range all {
		if ctx.Err() == nil {
			record(g)
		}
	}
	rehearsal.Host{Config: s.deps.Config, Supervisors: s.deps.Supervisors}.Run(ctx, p.runnable, func(i int, r rehearsal.Result) {
		g := &all[slices.IndexFunc(p.Guests, func(g site.TestedGuest) bool { return g.Guest == p.runnable[i].Name })]
		if g.State = r.State; r.Err != nil {
			g.Reason = textfmt.Short(r.Err.Error(), maxErrorLength)
		} else if g.Probes > 0 {
			g.AnswerSeconds = r.Answered.Round(time.Millisecond).Seconds()
		}
		record(*g)
	})
	return all
}

func (s *Sites) noteTest(t *site.Site, guest string, outcome drill.State, detail map[string]any) {
	detail["site"], detail["outcome"] = t.Name, string(outcome)
	s.deps.Records.Note(audit.SiteTest, guest, 0, detail)
}

func (s *Sites) postTest(ctx context.Context, t *site.Site, test site.Test) error {
	if _, removed := s.Find(t.Name); removed != nil {
		return nil // there is nowhere to record it
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return s.deps.Node.Post(ctx, s.deps.Node.Document(site.TestKind, t.Name), test, "")
}

// endTest records a test's outcome, and returns an error unless it has passed.
func (s *Sites) endTest(ctx context.Context, t *site.Site, test site.Test) error {
	test.Ended, test.Reason = time.Now().UTC(), textfmt.Short(test.Reason, maxErrorLength)
	if ctx.Err() == nil { // otherwise the next daemon does it
		s.noteTest(t, "", test.State, map[string]any{"id": test.ID, "text": test.Description()})
		for s.postTest(ctx, t, test) != nil && throttle.Sleep(ctx, pollInterval) { //nolint:revive // the condition does the work
		}
	}
	if test.State != drill.Passed {
		return errors.New(test.Reason)
	}
	return nil
}

// stopTest aborts this host's test, whose guests take memory that a site failover needs.
func (s *Sites) stopTest() {
	if running := s.testing.Load(); running != nil {
		running.stop(errors.New("a site failover or move takes priority"))
		select {
		case <-running.done:
		case <-time.After(stopTestTimeout):
		}
	}
}

// startDueTest closes a test that an earlier daemon has left, or starts a scheduled one.
func (s *Sites) startDueTest(ctx context.Context, t *site.Site) {
	last := s.test(t)
	if s.Testing() || s.operator() == nil || !s.receiver(t.Name).loaded.Load() {
		return
	}
	if last.Running() {
		if now := s.test(t); now.Running() && now.ID == last.ID { // it may have just ended
			last.State, last.Reason = drill.Aborted, "the daemon of "+t.From.Host+" has stopped"
			_ = s.endTest(ctx, t, *last) // that is the reason
		}
		return
	}
	if next := t.NextTest(last, time.Now()); next.IsZero() || time.Now().Before(next) {
		return
	}
	p, unfit := s.PlanTest(ctx, t, t.From.Tests.Guests)
	if _, err := s.startTest(ctx, t, p, "", unfit); err != nil && ctx.Err() == nil {
		s.deps.Log.Info("a scheduled site test is delayed", zap.String("site", t.Name), zap.Error(err))
	}
}
