package evacuation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/failover/switchover"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/operations/origin"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/placement/eligibility"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	stepInterval = 500 * time.Millisecond
	// memoryLease is how long a memory copy outlives a daemon that crashes or hangs.
	memoryLease = 20 * time.Second
	// restartLease is how long a later daemon still restarts a guest that this one has told to shut down.
	restartLease = time.Hour
	// unsureLimit is how long a copy continues while its reason or target can't be confirmed.
	unsureLimit = time.Minute
	// switchLimit is how long a process may take to switch over once the memory is copied, or to change to a mirror.
	switchLimit = 30 * time.Second
)

// Errors with which a switchover ends.
var (
	ErrReplicaLost = errors.New("the replica was lost before it took over")
	ErrRestarted   = errors.New("the guest failed over before its memory was copied, and restarts on its mirror")
	ErrStopped     = errors.New("the guest stopped before its switchover")
	ErrCancelled   = fmt.Errorf("%w: a user cancelled the guest's switchover", operations.ErrWithdrawn)
	// ErrUnsure, from a Request's Check, delays the switchover without ending its memory copy.
	ErrUnsure = errors.New("the switchover can't be confirmed")

	errTooSlow       = errors.New("its memory can't be copied in time")
	errDaemonStopped = fmt.Errorf("%w: the daemon stopped before the switchover was complete", operations.ErrWithdrawn)
)

// Request asks for a guest of this host to move to its replica.
type Request struct {
	Task    string          // the task's ID; empty for a new one
	Why     string          // empty if an operator requested it
	Fault   raftstate.Cause // set if Why is a fault of this host, which makes the move an incident
	Purpose eligibility.Purpose
	// Check returns an error once the reason no longer holds. If it is nil, the reason always holds.
	Check func(a raftstate.Assignment, target peers.HostInfo) error
	// Unstoppable is why users can't cancel the task, or empty if they can.
	Unstoppable string
	// Restart shuts the guest down and boots it on the replica's host. Fallback does so if the memory copy exceeds its Budget.
	Restart, Fallback bool
	Budget            switchover.Budget
}

// Switchover is the task of one Request. A guest has one for each reason to move, and they share its memory copy.
type Switchover struct {
	e       *Evacuation
	request Request
	before  raftstate.Assignment
	sup     *supervisor.Supervisor
	process *process.Process
	task    *operations.Task
	cancel  context.CancelCauseFunc
	done    chan struct{}
	err     error

	copy        switchover.Copy
	began       time.Time
	confirmed   time.Time // when reason and target last held
	copying     time.Time // when the task last waited for anything but the process's final step
	commandSent time.Time // when ipc.CommandSwitchover was last sent
	committed   bool      // it can't be withdrawn any more
	prepared    bool      // ipc.CommandRestart was sent
}

// Result reports whether the switchover is over, and its error. It does not block.
func (s *Switchover) Result() (over bool, err error) {
	select {
	case <-s.done:
		return true, s.err
	default:
		return false, nil
	}
}

// SwitchOver begins a switchover, which outlives ctx. It returns nil for a guest that is never mirrored: that one moves
// at once, without a task.
func (e *Evacuation) SwitchOver(ctx context.Context, guest string, r Request) (*Switchover, error) {
	a, _ := e.deps.Node.Guest(guest)
	k := e.deps.Supervisors.Supervisor(guest)
	p := k.Process(a.Primary)
	switch {
	case r.Task == "" && !r.Restart && !a.MayMirror():
		if r.Fault != "" && p != nil {
			k.MarkEvacuation(&a, r.Fault, r.Why)
		}
		return nil, k.Switchover(ctx)
	case a.Mode != raftstate.Protected || p == nil || !p.Ready():
		return nil, errors.New("the guest is not running on this host with a replica")
	case r.Restart && r.Why == "" && !p.Supports(ipc.CommandMemory) && (a.Spec.Mode != raftstate.Mirror || !a.Mirrored || k.PreparesSwitchover()):
		return nil, fmt.Errorf("%w: the guest's process is too old to stop replicating its memory: move it live with `pollux guest renew %s`", errdefs.ErrRefused, textfmt.Shell(guest))
	}
	now, spec := time.Now(), tasks.Move.Task("switchover", guest, "")
	spec.ID = cmp.Or(r.Task, origin.NewOperationID())
	s := &Switchover{e: e, request: r, before: a, sup: k, process: p, task: e.deps.Operators.Start(ctx, spec), done: make(chan struct{}), began: now, confirmed: now, copying: now}
	ctx, s.cancel = context.WithCancelCause(e.deps.Tasks.Context())
	e.mu.Lock()
	e.switchovers = append(e.switchovers, s)
	e.mu.Unlock()
	if r.Unstoppable != "" {
		s.task.Commit(r.Unstoppable)
	} else {
		s.task.Cancellable(func(error) { e.cancel(p) }, auth.Operator, auth.Administrator)
	}
	if !e.deps.Tasks.Go(func() { s.finish(s.run(ctx)) }) {
		s.finish(errDaemonStopped)
	}
	return s, nil
}

// await runs a switchover to completion. If only the daemon is stopping, the end of ctx withdraws it.
func (e *Evacuation) await(ctx context.Context, guest string, r Request) error {
	r.Task, r.Purpose = origin.NewOperationID(), e.purpose()
	if r.Why = "the daemon of " + e.deps.Config.Name + " is stopping"; r.Purpose == eligibility.LastResort {
		r.Why = e.deps.Config.Name + " is shutting down"
	}
	r.Unstoppable = r.Why
	s, err := e.SwitchOver(e.deps.Tasks.Context(), guest, r)
	if err != nil {
		return err
	}
	if r.Purpose != eligibility.LastResort {
		defer context.AfterFunc(ctx, func() { s.cancel(errTooSlow) })()
	}
	<-s.done
	return s.err
}

func (e *Evacuation) running() []*Switchover {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.switchovers)
}

// cancel cancels all of a guest's switchovers that users may cancel, since a repeated command has its own task.
func (e *Evacuation) cancel(p *process.Process) {
	for _, s := range e.running() {
		if s.process == p && s.request.Unstoppable == "" {
			s.cancel(ErrCancelled)
		}
	}
}

// withdrawAll cancels the switchovers before the daemon stops, and waits for those that are committed.
func (e *Evacuation) withdrawAll() {
	all := e.running()
	for _, s := range all {
		s.cancel(errDaemonStopped)
	}
	for _, s := range all {
		<-s.done
	}
}

func (s *Switchover) finish(err error) {
	e := s.e
	e.mu.Lock()
	e.switchovers = slices.DeleteFunc(e.switchovers, func(o *Switchover) bool { return o == s })
	if !slices.ContainsFunc(e.switchovers, func(o *Switchover) bool { return o.process == s.process }) {
		s.lease(ipc.CommandMemory, 0)
	}
	e.mu.Unlock()
	if s.prepared && !s.handsOver() {
		s.lease(ipc.CommandRestart, 0)
	}
	s.err = err
	s.task.End(err)
	s.cancel(nil)
	close(s.done)
}

func (s *Switchover) lease(kind string, d time.Duration) {
	if s.process.Supports(ipc.CommandMemory) {
		s.process.Send(ipc.Command{Kind: kind, Lease: d})
	}
}

func (s *Switchover) handsOver() bool { return s.sup.HandsOver(s.process.ProcessID) }

// run calls step periodically, and at once in a new term.
func (s *Switchover) run(ctx context.Context) error {
	var stepped time.Time
	var term raftstate.Term
	for daemon := s.e.deps.Tasks.Context(); daemon.Err() == nil; throttle.Sleep(daemon, pollInterval) {
		a, _ := s.e.deps.Node.Guest(s.before.Guest)
		if over, err := outcome(s.before, a, s.handsOver()); over {
			return err
		}
		if ctx.Err() != nil && (!s.committed || s.copy.Latched && !s.handsOver()) {
			return context.Cause(ctx)
		}
		if a.Term != term || time.Since(stepped) >= stepInterval {
			if err := s.step(daemon, a); err != nil {
				return err
			}
			term, stepped = a.Term, time.Now()
		}
	}
	return errDaemonStopped
}

// outcome reports whether an assignment ends a switchover, and how.
func outcome(before, a raftstate.Assignment, handsOver bool) (over bool, err error) {
	moved := a.PrimaryTerm > before.PrimaryTerm
	switch {
	case a.Restarted > before.PrimaryTerm && !handsOver:
		return true, ErrRestarted
	case moved && a.Primary.Host != before.Primary.Host:
		return true, nil
	case handsOver && a.Desired == raftstate.DesiredRunning && (moved || !a.Runs()):
		return true, errors.New("the guest has shut down, but its mirror could not take over: it starts again where its current disks are")
	case moved || !a.Runs() || a.Desired != raftstate.DesiredRunning:
		return true, ErrStopped
	case a.Replica != before.Replica && handsOver:
		return true, fmt.Errorf("%w: the guest restarts on %s instead", ErrReplicaLost, before.Primary.Host)
	case a.Replica != before.Replica:
		return true, ErrReplicaLost
	}
	return false, nil
}

// check confirms the target and the reason.
func (s *Switchover) check(ctx context.Context, a raftstate.Assignment) error {
	target, err := s.e.ask(ctx, a.Replica.Host)
	r, place := s.request, s.e.place(a, a.Replica.Host, target, err)
	switch why := place.Ineligible(r.Purpose); {
	case place.Silent != "" || place.Ends && r.Purpose != eligibility.LastResort: // its daemon may only be restarting
		return fmt.Errorf("%w: %s", ErrUnsure, why)
	case why != "":
		return fmt.Errorf("the guest stays on %s: %s", a.Primary.Host, why)
	case r.Check != nil && !s.handsOver():
		return r.Check(a, target)
	}
	return nil
}

func (s *Switchover) step(ctx context.Context, a raftstate.Assignment) error {
	if !s.request.Restart {
		s.lease(ipc.CommandMemory, memoryLease)
	}
	obstacle := s.check(ctx, a)
	switch now := time.Now(); {
	case s.handsOver():
		return s.followShutdown(a)
	case obstacle == nil:
		s.confirmed = now
	case s.copy.Latched, now.Sub(s.commandSent) < switchoverRetryDelay: // too late to withdraw
	case !errors.Is(obstacle, ErrUnsure) || now.Sub(s.confirmed) > unsureLimit:
		return obstacle
	default:
		s.copying = now
	}
	if a.Mirrored && !s.request.Restart {
		if err := s.followCopy(a); err != nil {
			return err
		}
	}
	switch {
	case time.Since(s.copying) > switchLimit:
		return fmt.Errorf("%w: the guest still runs on %s", errdefs.ErrTimeout, a.Primary.Host)
	case obstacle != nil:
		s.progress(0, 0, "waiting: "+obstacle.Error())
	case s.request.Restart:
		return s.restart(a)
	case !a.Mirrored || !s.process.Supports(ipc.CommandMemory):
		return s.sendSwitchover(ctx, a)
	}
	return nil
}

// commit is the point of no return. It fails if a user has just cancelled the task.
func (s *Switchover) commit(why string) error {
	if s.task.Commit(why); s.task.Err() != nil {
		return ErrCancelled
	}
	s.committed = true
	return nil
}

func (s *Switchover) progress(done, of uint64, text string) {
	if why := s.request.Why; why != "" {
		text += ", because " + why
	}
	s.task.Progress(int64(done), int64(of), text)
}

// followCopy reports the memory copy, and applies its budget.
func (s *Switchover) followCopy(a raftstate.Assignment) error {
	_, status, _ := s.process.LastReport()
	s.copying, s.committed = time.Now(), s.copy.Latched // a command that came too early has lapsed
	s.copy.Observe(time.Since(s.began), status.SyncDone, memoryLeft(s.process, &status))
	s.progress(status.SyncDone, status.SyncTotal, "copying its memory to "+a.Replica.Host+status.Sync.Pace())
	if !s.copy.Exceeds(s.request.Budget) {
		return nil
	}
	if !s.request.Fallback {
		return errTooSlow
	}
	s.request.Restart = true
	return nil
}

// sendSwitchover commands the process to exchange roles.
func (s *Switchover) sendSwitchover(ctx context.Context, a raftstate.Assignment) error {
	if time.Since(s.commandSent) < switchoverRetryDelay {
		return nil
	}
	why := "the guest is already switching over"
	if a.Mirrored { // before level 5
		why, s.copy.Latched = "the guest's process is too old to cancel a memory copy", true
	}
	if err := s.commit(why); err != nil {
		return err
	}
	if s.request.Fault != "" {
		s.sup.MarkEvacuation(&a, s.request.Fault, s.request.Why)
	}
	if s.commandSent = time.Now(); s.copy.Latched {
		return s.sup.Switchover(ctx)
	}
	s.progress(0, 0, "switching over to "+a.Replica.Host)
	s.process.SendKind(ipc.CommandSwitchover)
	return nil
}
