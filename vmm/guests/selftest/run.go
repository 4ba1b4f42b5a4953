package selftest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/platform"
)

const (
	pausesPerMove   = 8
	roundsPerPause  = 24 // of each vCPU, at most
	defaultTimeout  = time.Minute
	pollInterval    = 200 * time.Microsecond // for the guest's report
	progressRounds  = 2
	progressTimeout = 100 * time.Millisecond
)

// errFailed ends a run after a failure was recorded.
var errFailed = errors.New("a check has failed")

// run is one test.
type run struct {
	o       Options
	ctx     context.Context
	began   time.Time
	m       *vmm.Machine // set by use
	capture *vmm.Capture
	paused  chan error // the result of each pause's capture
	stay    bool       // stay paused after the next pause
	at      time.Time  // of the last capture
	shadow  shadow
	report  report // as of the last poll
	rounds  [maxCPUs]uint64
	moved   [maxCPUs]time.Time // when each vCPU last made progress
	ended   chan string        // why the machine has stopped

	pauses, moves int

	healing sync.Mutex // held while a page is replaced, and while m changes

	mu       sync.Mutex // guards the rest: callbacks of the machine use it
	failures map[string][]string
	damage   damage
}

// Run runs the test. It returns an error if the test could not be run or the context has ended, and the Result then
// holds the findings so far. Faults of the guest or its host are in the Result, without an error. Run releases all its
// resources before it returns.
func Run(ctx context.Context, o Options) (Result, error) {
	if o.CPUs == 0 {
		o.CPUs = 1
	}
	if o.MemoryBytes == 0 {
		o.MemoryBytes = DefaultMemory
	}
	if o.MemoryBytes < MinMemory || o.MemoryBytes > MaxMemory {
		return Result{}, fmt.Errorf("self-test with %d bytes of memory: it takes %d to %d", o.MemoryBytes, uint64(MinMemory), uint64(MaxMemory))
	}
	o.MemoryBytes &^= memory.PageSize - 1
	if o.Timeout == 0 {
		o.Timeout = defaultTimeout
	}
	if o.New == nil {
		o.New = vmm.New
	}
	r := newRun(ctx, o)
	err := r.all()
	if e := r.close(); err == nil {
		err = e
	}
	if err == nil || errors.Is(err, errFailed) {
		return r.result(), nil
	}
	return r.result(), fmt.Errorf("self-test with %d vCPUs: %w", o.CPUs, err)
}

// newRun prepares a run whose options are complete.
func newRun(ctx context.Context, o Options) *run {
	return &run{
		o: o, ctx: ctx, began: time.Now(), capture: vmm.NewCapture(1 << 10), paused: make(chan error, 1), ended: make(chan string, 1),
		shadow: shadow{ram: make([]byte, o.MemoryBytes)}, failures: make(map[string][]string),
	}
}

// all starts the guest and moves it until a limit is reached.
func (r *run) all() error {
	if err := r.boot(); err != nil {
		return err
	}
	for {
		if err := r.move(); err != nil {
			return err
		}
		r.moves++
		if r.o.Progress != nil {
			r.o.Progress(Progress{Elapsed: time.Since(r.began), Rounds: r.report.fewestRounds(), Pauses: r.pauses, Moves: r.moves})
		}
		if r.o.Moves > 0 && r.moves >= r.o.Moves || r.timeIsUp() {
			return r.pause(false) // the last machine has to work, too
		}
	}
}

func (r *run) timeIsUp() bool { return r.o.Duration > 0 && time.Since(r.began) >= r.o.Duration }

// fail records a failure, and returns errFailed.
func (r *run) fail(check, format string, a ...any) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if f := r.failures[check]; len(f) < MaxFailures {
		r.failures[check] = append(f, fmt.Sprintf(format, a...))
	}
	return errFailed
}

func (r *run) failed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.failures) > 0
}

// newMachine creates an empty machine for the guest.
func (r *run) newMachine() (*vmm.Machine, error) {
	var m *vmm.Machine
	ready := make(chan struct{}) // m is set
	defer close(ready)
	over := func(why string) {
		select {
		case r.ended <- why:
		default:
		}
	}
	var err error
	m, err = r.o.New(vmm.Config{
		MemoryBytes: r.o.MemoryBytes, CPUs: r.o.CPUs, CPU: r.o.CPU, Kernel: image, Log: r.o.Log,
		OnPause: func(p *vmm.Pause) bool {
			err, stay := p.Capture(r.capture), r.stay
			r.at = time.Now()
			r.paused <- err
			return !stay || err != nil
		},
		OnPower:       func(e platform.PowerEvent) { over(fmt.Sprintf("the guest has ended: %v", e)) },
		OnFault:       func(err error) { over(fmt.Sprintf("this host can't run the guest: %v", err)) },
		OnMemoryFault: func(f vmm.MemoryFault) { <-ready; r.heal(m, f) },
	})
	return m, err
}

// use switches to a machine, or to none.
func (r *run) use(m *vmm.Machine) {
	r.healing.Lock()
	defer r.healing.Unlock()
	r.m = m
	r.mu.Lock()
	defer r.mu.Unlock()
	r.damage.ours = make(map[int]bool)
}

func (r *run) boot() error {
	m, err := r.newMachine()
	if err != nil {
		return err
	}
	r.use(m)
	// All memory is zero, like the shadow. Writes from here on are captured.
	for _, step := range []func() error{func() error { return m.SetDirtyLogging(true) }, m.ForgetDirty, m.Boot, m.Start} {
		if err := step(); err != nil {
			return err
		}
	}
	r.resetProgress()
	return r.until("the guest starts", func() bool { return r.report.ready })
}

// resetProgress restarts the vCPUs' timeouts, because time spent paused is no stall.
func (r *run) resetProgress() {
	for i := range r.moved {
		r.moved[i] = time.Now()
	}
}

// poll reads the guest's report, and ends the run if it has failures or a vCPU has stalled.
func (r *run) poll() error {
	before := r.report.cpus
	if err := r.report.read(r.m.RAM().Read); err != nil {
		return err
	}
	if r.report.hasFailure() {
		return r.guestFailed()
	}
	now := time.Now()
	for i := range r.o.CPUs {
		if n := r.report.cpu[i].rounds; n != r.rounds[i] || r.report.cpus != before {
			r.rounds[i], r.moved[i] = n, now
		}
		if now.Sub(r.moved[i]) < r.o.Timeout {
			continue
		}
		if !r.report.ready {
			return r.fail(checkMachine, "the guest has not started within %v: %d of %d vCPUs have come up", r.o.Timeout, r.report.cpus, r.o.CPUs)
		}
		return r.fail(checkMachine, "vCPU %d has stood still for %v, after %d rounds", i, r.o.Timeout, r.rounds[i])
	}
	return nil
}

// guestFailed records the failures that the guest reports.
func (r *run) guestFailed() error {
	for _, f := range r.report.failure {
		if f.kind != 0 {
			check, text := f.describe()
			_ = r.fail(check, "%s", text)
		}
	}
	return errFailed
}

// until polls the guest until cond holds.
func (r *run) until(what string, cond func() bool) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		if err := r.poll(); err != nil {
			return err
		}
		if r.failed() {
			return errFailed
		}
		if cond() {
			return nil
		}
		select {
		case <-r.ctx.Done():
			return r.ctx.Err()
		case why := <-r.ended:
			return r.fail(checkMachine, "%s (while %s)", why, what)
		case <-tick.C:
		}
	}
}

// pause captures the guest, once all of its vCPUs have made progress.
func (r *run) pause(stay bool) error {
	var since [maxCPUs]uint64
	for i := range since {
		since[i] = r.report.cpu[i].rounds + rand.Uint64N(roundsPerPause)
	}
	err := r.until("it works", func() bool {
		for i := range r.o.CPUs {
			if r.report.cpu[i].rounds <= since[i] {
				return false
			}
		}
		return true
	})
	if err != nil {
		return err
	}
	for {
		r.stay = stay
		// Only the capture for a move is ever loaded. In most of these pauses the vCPUs stop far apart in time.
		if stay && rand.IntN(4) > 0 {
			r.m.RequestStaggeredPause(r.awaitProgress)
		} else {
			r.m.RequestPause()
		}
		select {
		case err = <-r.paused:
		case <-r.ctx.Done():
			return r.ctx.Err()
		case <-time.After(r.o.Timeout):
			return r.fail(checkMachine, "the vCPUs have not stopped within %v", r.o.Timeout)
		}
		if err == nil {
			break
		}
		if !errors.Is(err, vmm.ErrMemoryFault) {
			return r.fail(checkCaptures, "%v", err)
		}
		// A page that was to be copied is damaged. Nothing is lost: the next capture has it.
		if err := r.until("a damaged page is replaced", r.damage.repaired(r)); err != nil {
			return err
		}
	}
	r.pauses++
	r.shadow.apply(r.capture)
	r.resetProgress()
	return r.check()
}

// awaitProgress waits until some vCPU has done a few more rounds, so that a vCPU state saved earlier would be stale. It
// gives up soon if none can run.
func (r *run) awaitProgress() {
	var before, now report
	if before.read(r.m.RAM().Read) != nil {
		return // the next poll reports it
	}
	for begun := time.Now(); time.Since(begun) < progressTimeout; time.Sleep(pollInterval) {
		if now.read(r.m.RAM().Read) != nil {
			return
		}
		for i := range r.o.CPUs {
			if now.cpu[i].rounds > before.cpu[i].rounds+progressRounds {
				return
			}
		}
	}
}

// check runs the checks that need a paused guest.
func (r *run) check() error {
	var p report
	if err := p.read(r.shadow.read); err != nil {
		return err
	}
	var added uint64
	for i, c := range p.cpu[:p.cpus] {
		added += c.added
		for j, extra := range c.extraTimers {
			// A timer that had just fired at the capture is restored as about to fire, because KVM does not distinguish
			// the two.
			allowed := uint64(r.moves)
			if timerChecks[j] == checkPeriodic {
				allowed += c.periodicStops
			}
			if extra > allowed {
				return r.fail(timerChecks[j], "vCPU %d got %d timer interrupts too many in %d moves", i, extra, r.moves)
			}
		}
	}
	if p.total-added > uint64(p.cpus) {
		return r.fail(checkCounters, "%d additions by all vCPUs have made %d", added, p.total)
	}
	return nil
}

// move captures the guest several times, and continues it in a new machine.
func (r *run) move() error {
	for range pausesPerMove - 1 {
		if err := r.pause(false); err != nil {
			return err
		}
		if err := r.injectDamage(); err != nil {
			return err
		}
		if r.timeIsUp() {
			break
		}
	}
	if err := r.until("a damaged page is replaced", r.damage.repaired(r)); err != nil {
		return err
	}
	if err := r.pause(true); err != nil {
		return err
	}
	if err := r.shadow.differs(r.m.RAM()); err != nil {
		return r.fail(checkCaptures, "%v", err)
	}
	if err := r.close(); err != nil {
		return err
	}
	m, err := r.newMachine()
	if err != nil {
		return err
	}
	r.use(m)
	if err := r.shadow.load(m); err != nil {
		return r.fail(checkMachine, "the captured guest can't be loaded: %v", err)
	}
	m.AdvanceClock(time.Since(r.at))
	if err := m.Start(); err != nil {
		return r.fail(checkMachine, "the captured guest can't be started: %v", err)
	}
	r.resetProgress()
	return nil
}

// close closes the machine. One that can't be stopped is leaked.
func (r *run) close() error {
	m := r.m
	if m == nil {
		return nil
	}
	r.use(nil)
	done := make(chan error, 1)
	go func() { done <- m.Close() }()
	select {
	case err := <-done:
		return err
	case <-time.After(r.o.Timeout):
		return r.fail(checkMachine, "the machine has not stopped within %v", r.o.Timeout)
	}
}

func (r *run) result() Result {
	r.mu.Lock()
	defer r.mu.Unlock()
	res := Result{
		CPUs: r.o.CPUs, MemoryBytes: r.o.MemoryBytes, Elapsed: time.Since(r.began),
		Rounds: r.report.fewestRounds(), Pauses: r.pauses, Moves: r.moves,
	}
	for _, c := range checks {
		out := Check{Name: c.name, Title: c.title, Skipped: r.report.skipped(c.name), Failures: slices.Clone(r.failures[c.name])}
		switch {
		case c.count >= 0:
			out.Count = r.report.count(c.count)
		case c.name == checkMachine:
			out.Count = uint64(r.moves) + 1
		case c.name == checkCaptures:
			out.Count = uint64(r.moves)
		case c.name == checkDamage:
			out.Count, out.Skipped = r.damage.healed, r.damage.skipped
		}
		res.Checks = append(res.Checks, out)
	}
	return res
}
