package shadow

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/replicafsm"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// Machine is the part of vmm.Machine that a Runner uses.
type Machine interface {
	RAM() *memory.RAM
	Branch(vmm.Branch) error
	Rewind(changed *memory.PageSet) error
	LoadState(state []byte) error
	AdvanceClock(d time.Duration)
	Start() error
	Feed(nic int, frame []byte)
	Stop() error
	Halt() (vmm.Halted, error)
	Merge() error
	Unbranch() error
}

// Config configures a Runner. Except for TryOutput, its functions are called on the Runner's goroutines.
type Config struct {
	Machine Machine
	Overlay *Overlay // the overlay that wraps the machine's disks
	// WriteBytes limits a run's disk writes. A run that exceeds it is halted.
	WriteBytes int
	// Applied is store.Store.Applied.
	Settled func() (wait func() error)
	Clock   func() time.Duration

	// Say receives a run's output frames, at most checkpoint.MaxReceivedBytes per call.
	Say func(replicafsm.RunID, []checkpoint.Frame)
	// TryOutput is like Output, but is called under the device lock and must not block. If it returns false, the frames
	// are passed to Output.
	TrySay func(replicafsm.RunID, []checkpoint.Frame) bool
	// Ended is called when a run cannot continue. If failed is true, the run's state is unusable.
	Ended func(id replicafsm.RunID, common raftstate.Epoch, why string, failed bool)
	// Broken is called when the machine must never run again.
	Broken func(error)
}

// Order is a request to start a run.
type Order struct {
	ID     replicafsm.RunID
	Common raftstate.Epoch
	State  []byte
	// Captured is when the primary captured the epoch, on Config.Clock.
	Captured time.Duration
	// Pages and Writes are the epoch's changes to the image. Begin does not retain them.
	Pages  iter.Seq[int]
	Writes []checkpoint.DiskWrite
	// Received holds the frames that the primary's guest has received since the epoch.
	Received []checkpoint.Frame
}

// run is the state of one run, from its Request until it ends.
type run struct {
	id       replicafsm.RunID
	common   raftstate.Epoch
	state    []byte // the initial machine state; after a halt, the final one
	at       time.Duration
	over     chan struct{} // closed to stop the run
	ending   sync.Once
	reported atomic.Bool // Config.Ended has been notified

	// Guarded by Runner.inputMu.
	fed     bool               // frames go directly to the machine
	waiting []checkpoint.Frame // frames queued while live is false
	bytes   int

	// Guarded by Runner.machineLock.
	layer  *layer
	runs   bool
	failed error

	words words // guarded by Runner.mu
}

func (r *run) end() {
	if r != nil {
		r.ending.Do(func() { close(r.over) })
	}
}

func (r *run) ended() bool {
	select {
	case <-r.over:
		return true
	default:
		return false
	}
}

// Runner executes a replica's runs, one at a time. Begin, Deliver and End are called by the goroutine that reads the
// stream, and do not wait for the machine to stop or start.
type Runner struct {
	cfg     Config
	used    atomic.Bool // set by the first Begin; until then there is no state and no goroutine
	wake    chan struct{}
	speak   chan struct{}
	quit    chan struct{}
	running sync.WaitGroup

	feeding sync.Mutex // keeps inbound frames in order; acquired before the device lock
	saying  sync.Mutex // keeps outbound frames in order; acquired before mu

	mu      sync.Mutex       // acquired after the device lock
	newest  *run             // the run requested last; nil after End
	heard   *run             // the run to which the machine's output belongs
	hushed  replicafsm.RunID // runs up to this ID must stop
	leave   bool             // End has ended a run since the last call to reconcile
	changed *memory.PageSet
	written uint64 // a bit for each disk written by the epochs that changed covers
	closed  bool

	turn     chan struct{} // a lock for the machine and the fields below; its holder may block on disk I/O
	now      *run          // the run loaded in the machine, or nil
	branched bool
	spare    *memory.PageSet
}

// New creates a Runner. Close stops it.
func New(cfg Config) *Runner {
	return &Runner{cfg: cfg, wake: make(chan struct{}, 1), speak: make(chan struct{}, 1), quit: make(chan struct{}), turn: make(chan struct{}, 1)}
}

func poke(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Begin ends the previous run and starts the next. The image must be at o's epoch, and the epoch's writes must have
// been passed to the store.
func (r *Runner) Begin(o Order) {
	next := &run{id: o.ID, common: o.Common, state: o.State, at: o.Captured, over: make(chan struct{})}
	next.failed = r.cfg.Machine.RAM().Part()
	next.keep(o.Received)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return
	}
	if !r.used.Swap(true) {
		pages := r.cfg.Machine.RAM().Pages()
		r.changed, r.spare = memory.NewPageSet(pages), memory.NewPageSet(pages)
		r.running.Go(r.work)
		r.running.Go(r.say)
	}
	for p := range o.Pages {
		r.changed.Add(p/64, 1<<(p%64))
	}
	for i := range o.Writes {
		r.written |= 1 << o.Writes[i].Disk
	}
	r.newest.end()
	if r.newest = next; next.id <= r.hushed {
		next.end()
	}
	poke(r.wake)
}

// waitingBytes limits the frames queued until a run starts, or until a failover continues from a halted run. Excess
// frames are dropped, as on any network.
const waitingBytes = 4 << 20

// keep queues the frames that the primary's guest received in the epoch after the common state.
func (r *run) keep(frames []checkpoint.Frame) {
	for _, f := range frames {
		if f.Epoch == r.common+1 && r.bytes+len(f.Data) <= waitingBytes {
			r.waiting, r.bytes = append(r.waiting, f), r.bytes+len(f.Data)
		}
	}
}

// Give passes the current run frames that the primary's guest has received.
func (r *Runner) Give(frames []checkpoint.Frame) {
	if !r.used.Load() {
		return
	}
	r.mu.Lock()
	to := r.newest
	r.mu.Unlock()
	if to == nil {
		return
	}
	r.feeding.Lock()
	defer r.feeding.Unlock()
	if to.keep(frames); to.fed {
		r.feed(to)
	}
}

// feed delivers the queued frames to the machine. The caller must hold r.inputMu.
func (r *Runner) feed(to *run) {
	for _, f := range to.waiting {
		r.cfg.Machine.Feed(int(f.NIC), f.Data)
	}
	clear(to.waiting)
	to.fed, to.waiting, to.bytes = true, to.waiting[:0], 0
}

// Halt stops run id, even if Begin has not been called for it yet.
func (r *Runner) Halt(id replicafsm.RunID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.hushed = max(r.hushed, id); r.newest != nil && r.newest.id <= id {
		r.newest.end()
		poke(r.wake)
	}
}

// End ends the current run without starting another. It is called for an epoch from which no run starts.
func (r *Runner) End() {
	if !r.used.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.newest != nil {
		r.newest.end()
		r.newest, r.leave = nil, true
		poke(r.wake)
	}
}

// Has reports whether a run from the image's epoch exists, even a halted one.
func (r *Runner) Has() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.newest != nil
}

// Started reports whether the machine has been started from the image's epoch. It may have been halted since.
func (r *Runner) Started() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.newest != nil && r.newest == r.heard
}

// Writes returns a run's disk writes so far. They stay available after the run ends, until the next one starts.
func (r *Runner) Writes(id replicafsm.RunID) []checkpoint.DiskWrite {
	of := r.inMachine()
	if of == nil || of.id != id {
		return nil
	}
	of.layer.mu.RLock()
	defer of.layer.mu.RUnlock()
	return slices.Clip(of.layer.writes)
}

// work is the goroutine that applies the latest request to the machine.
func (r *Runner) work() {
	for {
		select {
		case <-r.wake:
		case <-r.quit:
			return
		}
		r.turn <- struct{}{}
		err := r.follow()
		<-r.turn
		if err != nil {
			r.cfg.Broken(err)
		}
	}
}

// reconcile brings the machine in line with the latest request. After an error the machine must never run again. The
// caller must hold r.machineLock.
func (r *Runner) follow() error {
	r.mu.Lock()
	next, leave := r.newest, r.leave
	r.leave = false
	begins := next != nil && next != r.now && !next.ended()
	written := r.written
	if begins {
		r.changed, r.spare, r.written = r.spare, r.changed, 0
	}
	r.mu.Unlock()
	if leave {
		if err := r.unbranch(); err != nil {
			return err
		}
	}
	switch {
	case begins:
		err := r.start(next, written)
		r.spare.Clear(0, r.spare.Words())
		if err == nil {
			return nil
		}
		// The set of pages changed since the last run is lost, so the next run needs a new branch.
		if next.failed = err; !errors.Is(err, vmm.ErrStopped) {
			r.report(next, err.Error(), true)
		}
		next.end()
		return r.unbranch()
	case r.now != nil && r.now.ended():
		r.halt()
	}
	return nil
}

// start rolls back the previous run and starts next. written has a bit for each disk that the intervening epochs wrote.
func (r *Runner) start(next *run, written uint64) error {
	m := r.cfg.Machine
	if next.failed != nil {
		return next.failed
	}
	if err := r.stop(); err != nil {
		return err
	}
	next.layer = r.layerFor(next, written)
	r.now = next
	r.cfg.Overlay.now.Store(next.layer)
	if !r.branched {
		if err := m.Branch(vmm.Branch{Transmit: r.transmit, Stuck: r.stuck, Failed: r.spoiled, Cancelled: func() bool { return !r.Has() }}); err != nil {
			return err
		}
		r.branched = true
	}
	if err := m.Rewind(r.spare); err != nil {
		return err
	}
	if err := m.LoadState(next.state); err != nil {
		return err
	}
	r.mu.Lock()
	r.heard = next
	r.mu.Unlock()
	m.AdvanceClock(r.cfg.Clock() - next.at)
	next.runs = true // devices may be running even if Start fails
	if err := m.Start(); err != nil {
		return err
	}
	r.feeding.Lock()
	defer r.feeding.Unlock()
	r.feed(next)
	return nil
}

// layerFor creates the overlay layer for next. Its reads wait for any disk that the store may still be writing.
func (r *Runner) layerFor(next *run, written uint64) *layer {
	l := &layer{limit: r.cfg.WriteBytes, over: next.over, behind: written, full: func() {
		r.report(next, "it has written as much to its disks as can be kept", false)
	}}
	if r.now == nil {
		l.behind = ^uint64(0)
	} else if last := r.now.layer; last.behind != 0 {
		select {
		case <-last.settled:
		default:
			l.behind |= last.behind
		}
	}
	if l.behind != 0 {
		settled := make(chan struct{})
		l.settled = settled
		go func() {
			if r.cfg.Settled()() == nil { // a store failure ends the process
				close(settled)
			}
		}()
	}
	return l
}

// unfeed makes a run queue its inbound frames from now on.
func (r *Runner) unfeed(of *run) {
	r.feeding.Lock()
	defer r.feeding.Unlock()
	of.fed = false
}

// stop stops the loaded run and discards its state.
func (r *Runner) stop() error {
	if r.now == nil || !r.now.runs {
		return nil
	}
	r.now.runs = false
	r.unfeed(r.now)
	return r.cfg.Machine.Stop()
}

// halt stops the loaded run and keeps its state.
func (r *Runner) halt() {
	now := r.now
	if !now.runs {
		return
	}
	r.unfeed(now)
	now.runs, now.at = false, r.cfg.Clock() // err on the early side: the guest's clocks must not go back
	h, err := r.cfg.Machine.Halt()
	if now.state, now.failed = h.State, err; err != nil {
		r.report(now, err.Error(), true)
		return
	}
	unread := make([]checkpoint.Frame, len(h.Unread))
	for i, f := range h.Unread {
		unread[i] = checkpoint.Frame{Epoch: now.common + 1, NIC: uint8(f.NIC), Data: f.Data}
	}
	r.feeding.Lock()
	defer r.feeding.Unlock()
	now.waiting = append(unread, now.waiting...)
}

// unbranch restores the machine to its state before the first run.
func (r *Runner) unbranch() error {
	err := r.stop()
	if r.branched {
		err = errors.Join(err, r.cfg.Machine.Unbranch())
	}
	r.now, r.branched = nil, false
	r.cfg.Overlay.now.Store(nil)
	return err
}

// Drop discards any run and waits until the machine is restored to its state before the first run. After an error the
// machine must never run again.
func (r *Runner) Drop() error {
	if !r.used.Load() {
		return nil
	}
	r.End()
	r.turn <- struct{}{}
	defer func() { <-r.turn }()
	return r.follow()
}

// Moment is the guest's state at the end of a run. Its memory is in the image.
type Moment struct {
	State []byte
	At    time.Duration // when it stopped, on Config.Clock
	// Sent holds the run's last output frames, and Unread the inbound frames that it has not consumed. Both are ordered
	// oldest first.
	Sent, Unread []checkpoint.Frame
}

// Take halts run id and merges it into the image, so that the guest can continue from it. No epoch may have been
// applied since the run's common state. After an error the image is unusable.
func (r *Runner) Take(id replicafsm.RunID) (Moment, error) {
	r.Halt(id)
	r.turn <- struct{}{}
	defer func() { <-r.turn }()
	err := r.follow()
	now := r.now
	switch {
	case err != nil:
	case now == nil || now.id != id:
		err = errors.New("it is not there any more")
	case now.failed != nil:
		err = now.failed
	default:
		err = r.cfg.Machine.Merge()
	}
	if err == nil {
		r.End()
		err = r.follow()
	}
	if err != nil {
		return Moment{}, fmt.Errorf("continue from what the replica has run: %w", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return Moment{State: now.state, At: now.at, Sent: now.words.last(), Unread: now.waiting}, nil
}

// Close permanently stops all runs and waits until the Runner no longer uses the machine.
func (r *Runner) Close() {
	r.mu.Lock()
	was := r.closed
	r.closed = true
	r.mu.Unlock()
	if !was {
		close(r.quit)
	}
	_ = r.Drop() // the machine will not run again anyway
}

// Wait waits, after Close, for the Runner's goroutines to exit. One may be blocked in a Config function until its
// stream is closed.
func (r *Runner) Wait() { r.running.Wait() }
