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
	"github.com/pollux-ha/pollux/vmm/platform"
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
	Applied func() (wait func() error)
	Clock   func() time.Duration

	// Output receives a run's output frames, at most checkpoint.MaxReceivedBytes per call.
	Output func(replicafsm.RunID, []checkpoint.Frame)
	// TryOutput is like Output, but is called under the device lock and must not block. If it returns false, the frames
	// are passed to Output.
	TryOutput func(replicafsm.RunID, []checkpoint.Frame) bool
	// Ended is called when a run cannot continue. If failed is true, the run's state is unusable.
	Ended func(id replicafsm.RunID, common raftstate.Epoch, why string, failed bool)
	// Broken is called when the machine must never run again.
	Broken func(error)
}

// Request is a request to start a run.
type Request struct {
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
	done     chan struct{} // closed to stop the run
	endOnce  sync.Once
	reported atomic.Bool // Config.Ended has been notified

	// Guarded by Runner.inputMu.
	live   bool               // frames go directly to the machine
	queued []checkpoint.Frame // frames queued while live is false
	bytes  int

	// Guarded by Runner.machineLock.
	layer   *layer
	running bool
	failed  error

	output outputBuffer // guarded by Runner.mu
}

func (r *run) end() {
	if r != nil {
		r.endOnce.Do(func() { close(r.done) })
	}
}

func (r *run) ended() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

// Runner executes a replica's runs, one at a time. Begin, Deliver and End are called by the goroutine that reads the
// stream, and do not wait for the machine to stop or start.
type Runner struct {
	cfg         Config
	used        atomic.Bool // set by the first Begin; until then there is no state and no goroutine
	wake        chan struct{}
	outputReady chan struct{}
	quit        chan struct{}
	running     sync.WaitGroup

	inputMu  sync.Mutex // keeps inbound frames in order; acquired before the device lock
	outputMu sync.Mutex // keeps outbound frames in order; acquired before mu

	mu           sync.Mutex       // acquired after the device lock
	newest       *run             // the run requested last; nil after End
	outputRun    *run             // the run to which the machine's output belongs
	haltedUpTo   replicafsm.RunID // runs up to this ID must stop
	mustUnbranch bool             // End has ended a run since the last call to reconcile
	changed      *memory.PageSet
	written      uint64 // a bit for each disk written by the epochs that changed covers
	closed       bool

	machineLock chan struct{} // a lock for the machine and the fields below; its holder may block on disk I/O
	loaded      *run          // the run loaded in the machine, or nil
	branched    bool
	spare       *memory.PageSet
}

// New creates a Runner. Close stops it.
func New(cfg Config) *Runner {
	return &Runner{cfg: cfg, wake: make(chan struct{}, 1), outputReady: make(chan struct{}, 1), quit: make(chan struct{}), machineLock: make(chan struct{}, 1)}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Begin ends the previous run and starts the next. The image must be at o's epoch, and the epoch's writes must have
// been passed to the store.
func (r *Runner) Begin(o Request) {
	next := &run{id: o.ID, common: o.Common, state: o.State, at: o.Captured, done: make(chan struct{})}
	next.failed = r.cfg.Machine.RAM().SplitImage()
	next.enqueue(o.Received)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return
	}
	if !r.used.Swap(true) {
		pages := r.cfg.Machine.RAM().Pages()
		r.changed, r.spare = memory.NewPageSet(pages), memory.NewPageSet(pages)
		r.running.Go(r.work)
		r.running.Go(r.outputLoop)
	}
	for p := range o.Pages {
		r.changed.Add(p/64, 1<<(p%64))
	}
	for i := range o.Writes {
		r.written |= 1 << o.Writes[i].Disk
	}
	r.newest.end()
	if r.newest = next; next.id <= r.haltedUpTo {
		next.end()
	}
	signal(r.wake)
}

// maxQueuedBytes limits the frames queued until a run starts, or until a failover continues from a halted run. Excess
// frames are dropped, as on any network.
const maxQueuedBytes = 4 << 20

// enqueue queues the frames that the primary's guest received in the epoch after the common state.
func (r *run) enqueue(frames []checkpoint.Frame) {
	for _, f := range frames {
		if f.Epoch == r.common+1 && r.bytes+len(f.Data) <= maxQueuedBytes {
			if len(f.Data) >= platform.MinChunkBytes { // the image recycles it
				f.Data = slices.Clone(f.Data)
			}
			r.queued, r.bytes = append(r.queued, f), r.bytes+len(f.Data)
		}
	}
}

// Deliver passes the current run frames that the primary's guest has received.
func (r *Runner) Deliver(frames []checkpoint.Frame) {
	if !r.used.Load() {
		return
	}
	r.mu.Lock()
	target := r.newest
	r.mu.Unlock()
	if target == nil {
		return
	}
	r.inputMu.Lock()
	defer r.inputMu.Unlock()
	if target.enqueue(frames); target.live {
		r.feed(target)
	}
}

// feed delivers the queued frames to the machine. The caller must hold r.inputMu.
func (r *Runner) feed(target *run) {
	for _, f := range target.queued {
		r.cfg.Machine.Feed(int(f.NIC), f.Data)
	}
	clear(target.queued)
	target.live, target.queued, target.bytes = true, target.queued[:0], 0
}

// Halt stops run id, even if Begin has not been called for it yet.
func (r *Runner) Halt(id replicafsm.RunID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.haltedUpTo = max(r.haltedUpTo, id); r.newest != nil && r.newest.id <= id {
		r.newest.end()
		signal(r.wake)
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
		r.newest, r.mustUnbranch = nil, true
		signal(r.wake)
	}
}

// HasRun reports whether a run from the image's epoch exists, even a halted one.
func (r *Runner) HasRun() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.newest != nil
}

// Started reports whether the machine has been started from the image's epoch. It may have been halted since.
func (r *Runner) Started() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.newest != nil && r.newest == r.outputRun
}

// Writes returns a run's disk writes so far. They stay available after the run ends, until the next one starts.
func (r *Runner) Writes(id replicafsm.RunID) []checkpoint.DiskWrite {
	target := r.currentRun()
	if target == nil || target.id != id {
		return nil
	}
	target.layer.mu.RLock()
	defer target.layer.mu.RUnlock()
	return slices.Clip(target.layer.writes)
}

// work is the goroutine that applies the latest request to the machine.
func (r *Runner) work() {
	for {
		select {
		case <-r.wake:
		case <-r.quit:
			return
		}
		r.machineLock <- struct{}{}
		err := r.reconcile()
		<-r.machineLock
		if err != nil {
			r.cfg.Broken(err)
		}
	}
}

// reconcile brings the machine in line with the latest request. After an error the machine must never run again. The
// caller must hold r.machineLock.
func (r *Runner) reconcile() error {
	r.mu.Lock()
	next, mustUnbranch := r.newest, r.mustUnbranch
	r.mustUnbranch = false
	begins := next != nil && next != r.loaded && !next.ended()
	written := r.written
	if begins {
		r.changed, r.spare, r.written = r.spare, r.changed, 0
	}
	r.mu.Unlock()
	if mustUnbranch {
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
			r.reportEnd(next, err.Error(), true)
		}
		next.end()
		return r.unbranch()
	case r.loaded != nil && r.loaded.ended():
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
	r.loaded = next
	r.cfg.Overlay.current.Store(next.layer)
	if !r.branched {
		if err := m.Branch(vmm.Branch{Transmit: r.transmit, Stuck: r.stuck, Failed: r.failed, Cancelled: func() bool { return !r.HasRun() }}); err != nil {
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
	r.outputRun = next
	r.mu.Unlock()
	m.AdvanceClock(r.cfg.Clock() - next.at)
	next.running = true // devices may be running even if Start fails
	if err := m.Start(); err != nil {
		return err
	}
	r.inputMu.Lock()
	defer r.inputMu.Unlock()
	r.feed(next)
	return nil
}

// layerFor creates the overlay layer for next. Its reads wait for any disk that the store may still be writing.
func (r *Runner) layerFor(next *run, written uint64) *layer {
	l := &layer{limit: r.cfg.WriteBytes, done: next.done, lagging: written, onFull: func() {
		r.reportEnd(next, "it has written as much to its disks as can be kept", false)
	}}
	if r.loaded == nil {
		l.lagging = ^uint64(0)
	} else if last := r.loaded.layer; last.lagging != 0 {
		select {
		case <-last.applied:
		default:
			l.lagging |= last.lagging
		}
	}
	if l.lagging != 0 {
		applied := make(chan struct{})
		l.applied = applied
		go func() {
			if r.cfg.Applied()() == nil { // a store failure ends the process
				close(applied)
			}
		}()
	}
	return l
}

// pauseInput makes a run queue its inbound frames from now on.
func (r *Runner) pauseInput(target *run) {
	r.inputMu.Lock()
	defer r.inputMu.Unlock()
	target.live = false
}

// stop stops the loaded run and discards its state.
func (r *Runner) stop() error {
	if r.loaded == nil || !r.loaded.running {
		return nil
	}
	r.loaded.running = false
	r.pauseInput(r.loaded)
	return r.cfg.Machine.Stop()
}

// halt stops the loaded run and keeps its state.
func (r *Runner) halt() {
	loaded := r.loaded
	if !loaded.running {
		return
	}
	r.pauseInput(loaded)
	loaded.running, loaded.at = false, r.cfg.Clock() // err on the early side: the guest's clocks must not go back
	h, err := r.cfg.Machine.Halt()
	if loaded.state, loaded.failed = h.State, err; err != nil {
		r.reportEnd(loaded, err.Error(), true)
		return
	}
	unread := make([]checkpoint.Frame, len(h.Unread))
	for i, f := range h.Unread {
		unread[i] = checkpoint.Frame{Epoch: loaded.common + 1, NIC: uint8(f.NIC), Data: f.Data}
	}
	r.inputMu.Lock()
	defer r.inputMu.Unlock()
	loaded.queued = append(unread, loaded.queued...)
}

// unbranch restores the machine to its state before the first run.
func (r *Runner) unbranch() error {
	err := r.stop()
	if r.branched {
		err = errors.Join(err, r.cfg.Machine.Unbranch())
	}
	r.loaded, r.branched = nil, false
	r.cfg.Overlay.current.Store(nil)
	return err
}

// Drop discards any run and waits until the machine is restored to its state before the first run. After an error the
// machine must never run again.
func (r *Runner) Drop() error {
	if !r.used.Load() {
		return nil
	}
	r.End()
	r.machineLock <- struct{}{}
	defer func() { <-r.machineLock }()
	return r.reconcile()
}

// Result is the guest's state at the end of a run. Its memory is in the image.
type Result struct {
	State []byte
	At    time.Duration // when it stopped, on Config.Clock
	// Sent holds the run's last output frames, and Unread the inbound frames that it has not consumed. Both are ordered
	// oldest first.
	Sent, Unread []checkpoint.Frame
}

// Merge halts run id and merges it into the image, so that the guest can continue from it. No epoch may have been
// applied since the run's common state. After an error the image is unusable.
func (r *Runner) Merge(id replicafsm.RunID) (Result, error) {
	r.Halt(id)
	r.machineLock <- struct{}{}
	defer func() { <-r.machineLock }()
	err := r.reconcile()
	loaded := r.loaded
	switch {
	case err != nil:
	case loaded == nil || loaded.id != id:
		err = errors.New("it is not there any more")
	case loaded.failed != nil:
		err = loaded.failed
	default:
		err = r.cfg.Machine.Merge()
	}
	if err == nil {
		r.End()
		err = r.reconcile()
	}
	if err != nil {
		return Result{}, fmt.Errorf("continue from what the replica has run: %w", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return Result{State: loaded.state, At: loaded.at, Sent: loaded.output.last(), Unread: loaded.queued}, nil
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
