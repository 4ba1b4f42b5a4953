package drillrunner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/drill/probes"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// memoryCheckInterval is how often the host's memory is checked during a drill, and postInterval how often its
	// progress may be posted.
	memoryCheckInterval = 100 * time.Millisecond
	postInterval        = time.Second
	// forkGrace is how much longer than its drill a replica serves a fork, and how long a fork that was killed is waited for.
	forkGrace = 30 * time.Second
)

// Why a drill ends.
var (
	errTimeout    = errors.New("it timed out")
	errStopped    = errors.New("stopped it")
	errForkExited = errors.New("the fork has exited")
	errMemory     = errors.New("the host is low on memory, which its guests need")
	errFailover   = errors.New("the guest is failing over to this host, which takes priority")
	errNoReplica  = errors.New("the replica has exited")
)

// run is a running drill.
type run struct {
	d     *Drills
	guest raftstate.Assignment
	setup drill.Setup
	task  *operations.Task
	ctx   context.Context // its cause is why the drill has to end
	stop  context.CancelCauseFunc
	done  chan struct{} // closed when the host is free for the next one

	mu          sync.Mutex
	result      drill.Result
	confinement string // of the fork's process
}

// execute runs the drill and reports its outcome.
func (r *run) execute() {
	defer r.d.release(r)
	state, why := r.drill()
	defer r.task.End(why)
	if r.stop(nil); errors.Is(context.Cause(r.ctx), errStopped) {
		r.result.Attempt = 0
	}
	if r.result.State = state; why != nil {
		r.result.Reason = why.Error()
	}
	ctx := r.d.deps.Tasks.Context()
	if ctx.Err() != nil {
		return // the next daemon finds it in the document store
	}
	r.d.note(&r.guest, r.result, r.confinement)
	for {
		err := r.d.post(ctx, &r.guest, r.result, false)
		if err == nil || !throttle.Sleep(ctx, postInterval) {
			return
		}
		r.d.deps.Log.Info("a drill's outcome can't be recorded yet", zap.String("guest", r.guest.Guest), zap.Error(err))
	}
}

// drill runs the drill, and returns the outcome once the fork is gone.
func (r *run) drill() (drill.State, error) {
	began, q := time.Now(), r.result.Request
	ctx, cancel := context.WithTimeoutCause(r.ctx, q.Timeout(), errTimeout)
	defer cancel()
	unanswered := errForkExited // if no fork starts
	f, cause := r.withFork(ctx, 0, r.noteCopy, func(ctx context.Context, f *process.Fork) { unanswered = r.probe(ctx, f, began) })
	state, why := outcome(unanswered, cause, f, q.Timeout())
	if state == drill.Passed && q.Compare() > 0 && !f.Boots {
		r.compare(ctx)
	}
	return state, why
}

// withFork runs a fork while use runs. The context of use ends when the fork exits or must be stopped. note receives
// the fork's state periodically. withFork returns once the fork is gone, with its last state and, if it had to be
// stopped, the reason.
func (r *run) withFork(ctx context.Context, compare time.Duration, note func(ipc.ForkState), use func(context.Context, *process.Fork)) (ipc.ForkState, error) {
	if ctx.Err() != nil {
		return ipc.ForkState{}, context.Cause(ctx)
	}
	q := r.result.Request
	f, err := r.d.deps.Supervisors.Fork(r.guest, ipc.ForkConfig{
		Limits: ipc.ForkLimits{BufferBytes: r.setup.RoomBytes, Time: q.Timeout() + forkGrace, Compare: compare}, Neighbour: r.setup.From, NIC: q.Card,
	})
	if err != nil {
		return ipc.ForkState{}, err
	}
	ctx, end := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { end(r.guard(ctx, f)) })
	wg.Go(func() { r.reportProgress(ctx, f, note) })
	use(ctx, f)
	cause, state := context.Cause(ctx), f.State()
	end(nil)
	f.Close()
	wg.Wait()
	select {
	case <-f.Done():
	case <-r.d.deps.Tasks.Context().Done():
	case <-time.After(forkGrace):
	}
	note(state)
	return state, cause
}

// outcome evaluates a drill from the probe that has not succeeded, the reason why the drill had to end, and the fork's
// last state.
func outcome(unanswered, cause error, f ipc.ForkState, limit time.Duration) (drill.State, error) {
	switch {
	case unanswered == nil:
		return drill.Passed, nil
	case f.Broken:
		return drill.Failed, errors.New(f.ExitReason)
	case f.ExitReason != "":
		return drill.Aborted, errors.New(f.ExitReason)
	case !errors.Is(cause, errTimeout):
		return drill.Aborted, cause
	case !f.Running:
		return drill.Aborted, fmt.Errorf("%v were not enough to copy the guest's memory: give the drill more time", limit)
	}
	if f.Boots {
		return drill.Failed, fmt.Errorf("within %v, which include the guest's boot, %w", limit, unanswered)
	}
	return drill.Failed, fmt.Errorf("within %v %w", limit, unanswered)
}

// probe waits for the fork to run, and for each probe to succeed. It returns an error only after ctx has ended.
func (r *run) probe(ctx context.Context, f *process.Fork, began time.Time) error {
	select {
	case <-f.Started():
	case <-ctx.Done():
		return ctx.Err()
	}
	started := time.Now()
	r.change(func(s *drill.Result) { s.State, s.CopySeconds = drill.Probing, started.Sub(began).Seconds() })
	t := probes.Target{Guest: r.guest.Guest, Network: f.Network, Address: r.setup.Guest, Commands: r.d.deps.Config.Drills.Commands}
	for _, p := range r.setup.Probes {
		if err := t.Await(ctx, p); err != nil {
			if c, is := errors.AsType[probes.CommandError](err); is {
				r.change(func(s *drill.Result) { s.Said = c.Stderr })
			}
			return fmt.Errorf("the probe %s has not succeeded: %w", p.Text, err)
		}
		r.change(func(s *drill.Result) { s.AnswerSeconds = append(s.AnswerSeconds, time.Since(started).Seconds()) })
	}
	return nil
}

// guard waits until the fork exits or must be stopped, and returns the reason.
func (r *run) guard(ctx context.Context, f *process.Fork) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-f.Done():
			return errForkExited
		case <-time.After(memoryCheckInterval):
			now, _ := r.d.deps.Node.Guest(r.guest.Guest)
			if why := mustEnd(r.guest.Replica, now, sensors.ReadMemory("/proc")); why != nil {
				return why
			}
		}
	}
}

// mustEnd returns an error if the drill of a replica can't continue. A hung fork does not notice that its replica has
// dropped it.
func mustEnd(replica raftstate.ProcessID, now raftstate.Assignment, memory diagnosis.Memory) error {
	switch spare, known := memory.Spare(); {
	case now.Primary == replica:
		return errFailover
	case now.Replica != replica:
		return errNoReplica
	case known && spare == 0:
		return errMemory
	}
	return nil
}

// reportProgress posts the drill's progress to the document store. A failed post is repeated.
func (r *run) reportProgress(ctx context.Context, f *process.Fork, note func(ipc.ForkState)) {
	for posted := ""; throttle.Sleep(ctx, postInterval); {
		note(f.State())
		now := r.snapshot()
		if text := fmt.Sprint(now.Description(), now.ComparedPercent()); text != posted && r.d.post(ctx, &r.guest, now, false) == nil {
			posted = text
		}
	}
}

func (r *run) change(fn func(*drill.Result)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fn(&r.result)
}

// noteCopy records the state of the fork that is being probed.
func (r *run) noteCopy(f ipc.ForkState) {
	r.change(func(s *drill.Result) {
		s.Epoch, s.CopiedPercent, r.confinement = f.Epoch, f.Copied, f.Confinement
		if f.Running {
			s.Booted = f.Boots // the mode may have changed since the drill began
		}
	})
}

// snapshot returns a copy of the result so far.
func (r *run) snapshot() drill.Result {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.result
	now.AnswerSeconds = slices.Clone(now.AnswerSeconds)
	return now
}

// note writes the event for a finished drill.
func (d *Drills) note(a *raftstate.Assignment, r drill.Result, confinement string) {
	detail := map[string]any{"id": r.ID, "outcome": string(r.State), "probes": r.Request.Probes}
	if r.Epoch != 0 {
		detail["epoch"] = uint64(r.Epoch)
	}
	if confinement != "" {
		detail["confinement"] = confinement
	}
	if r.State == drill.Passed {
		detail["copy_seconds"], detail["answer_seconds"] = r.CopySeconds, r.Answered()
	} else {
		detail["reason"] = r.Reason
	}
	if r.Booted && r.Epoch != 0 {
		detail["booted"], detail["text"] = true, r.BootDescription()
	}
	if c := r.Compared(); c != nil {
		detail["comparison"], detail["same_seconds"], detail["same_answers"], detail["same_bytes"] = c.Outcome, c.Seconds, c.Answers, c.Bytes
		detail["text"] = c.Description()
	}
	d.deps.Records.Note(audit.Drill, a.Guest, a.Term, detail)
}
