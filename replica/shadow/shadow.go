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

// Machine is what a Runner needs of vmm.Machine.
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

// Config is what a Runner is made of. Its functions are called on goroutines of the Runner's, but for TrySay.
type Config struct {
	Machine Machine
	Overlay *Overlay // under which the machine's disks are
	// WriteBytes is how much a run may write to its disks. Then it is halted.
	WriteBytes int
	// Settled is store.Store's.
	Settled func() (wait func() error)
	Clock   func() time.Duration

	// Say is given what a run has sent, at most checkpoint.MaxReceivedBytes at a time.
	Say func(replicafsm.RunID, []checkpoint.Frame)
	// TrySay is Say under the device lock, and must not wait. After false, Say is given the frames.
	TrySay func(replicafsm.RunID, []checkpoint.Frame) bool
	// Ended says that a run does not go on. With failed its state is of no use.
	Ended func(id replicafsm.RunID, common raftstate.Epoch, why string, failed bool)
	// Broken says that the machine must never run again.
	Broken func(error)
}

// Order has a run begin.
type Order struct {
	ID     replicafsm.RunID
	Common raftstate.Epoch
	State  []byte
	// Captured is when the primary has captured the epoch, on Config.Clock.
	Captured time.Duration
	// Pages and Writes are what the epoch has changed in the image. They are not kept.
	Pages  iter.Seq[int]
	Writes []checkpoint.DiskWrite
	// Received are the frames that the primary's guest has got since.
	Received []checkpoint.Frame
}

// run is one, from its order to its end.
type run struct {
	id       replicafsm.RunID
	common   raftstate.Epoch
	state    []byte // from which it begins, and then with which it was halted
	at       time.Duration
	over     chan struct{} // closed when it is to stop
	ending   sync.Once
	reported atomic.Bool // to Config.Ended

	// Guarded by Runner.feeding.
	fed     bool               // frames go to the machine
	waiting []checkpoint.Frame // otherwise here
	bytes   int

	// Guarded by Runner.turn.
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

// Runner has a replica's runs, one after the other. Begin, Give and End are called by whoever reads the stream, and do not wait for the machine to stop or
// to start.
type Runner struct {
	cfg     Config
	used    atomic.Bool // Begin has been called: until then there is nothing, and no goroutine
	wake    chan struct{}
	speak   chan struct{}
	quit    chan struct{}
	running sync.WaitGroup

	feeding sync.Mutex // keeps frames in their order. It is taken before the device lock
	saying  sync.Mutex // does that for those that a run has sent. It is taken before mu

	mu      sync.Mutex       // taken after the device lock
	newest  *run             // that was ordered; nil: the runs have ended since
	heard   *run             // whose frames the machine sends
	hushed  replicafsm.RunID // runs up to this one are not to go on
	leave   bool             // the runs have ended since the worker looked
	changed *memory.PageSet
	written uint64 // a bit for each disk that the same epochs have written to
	closed  bool

	turn     chan struct{} // a lock for the machine and all below. Who has it may wait for a disk
	now      *run          // that is in the machine; nil: none
	branched bool
	spare    *memory.PageSet
}

// New makes a Runner. Close ends it.
func New(cfg Config) *Runner {
	return &Runner{cfg: cfg, wake: make(chan struct{}, 1), speak: make(chan struct{}, 1), quit: make(chan struct{}), turn: make(chan struct{}, 1)}
}

func poke(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Begin ends the last run, and has the next one begin. The image holds its epoch, and the store has been given the writes.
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

// waitingBytes bounds the frames that wait for a run to begin, or for the takeover from one that is halted. More are dropped, as on any network.
const waitingBytes = 4 << 20

// keep puts those frames aside that the primary's guest has got in the epoch after the common state.
func (r *run) keep(frames []checkpoint.Frame) {
	for _, f := range frames {
		if f.Epoch == r.common+1 && r.bytes+len(f.Data) <= waitingBytes {
			r.waiting, r.bytes = append(r.waiting, f), r.bytes+len(f.Data)
		}
	}
}

// Give takes frames that the primary's guest has got.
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

// feed gives the machine what waits; r.feeding is held.
func (r *Runner) feed(to *run) {
	for _, f := range to.waiting {
		r.cfg.Machine.Feed(int(f.NIC), f.Data)
	}
	clear(to.waiting)
	to.fed, to.waiting, to.bytes = true, to.waiting[:0], 0
}

// Halt stops a run, also if Begin is still to be called for it.
func (r *Runner) Halt(id replicafsm.RunID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.hushed = max(r.hushed, id); r.newest != nil && r.newest.id <= id {
		r.newest.end()
		poke(r.wake)
	}
}

// End says that an epoch has come from which no run begins.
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

// Has reports that there is a run from the image's epoch, be it halted.
func (r *Runner) Has() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.newest != nil
}

// Started reports that the machine has been started from the image's epoch. It may have been halted since.
func (r *Runner) Started() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.newest != nil && r.newest == r.heard
}

// Writes returns the disk writes of a run so far, also after its end, until the next run starts.
func (r *Runner) Writes(id replicafsm.RunID) []checkpoint.DiskWrite {
	of := r.inMachine()
	if of == nil || of.id != id {
		return nil
	}
	of.layer.mu.RLock()
	defer of.layer.mu.RUnlock()
	return slices.Clip(of.layer.writes)
}

// work is the goroutine that does to the machine what was ordered last.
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

// follow brings the machine to the newest order. It is the caller's turn. After an error the machine must never run again.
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
		// What has changed since the last run is not known any more, so the next one needs a branch of its own.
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

// start takes back what the last run has done, and starts the next. written are the disks that the epochs between have written to.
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
	next.runs = true // devices may, even if the start fails
	if err := m.Start(); err != nil {
		return err
	}
	r.feeding.Lock()
	defer r.feeding.Unlock()
	r.feed(next)
	return nil
}

// layerFor makes the overlay of the next run. Its reads wait for a disk that the store may still be writing to.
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
			if r.cfg.Settled()() == nil { // a store that fails ends the process
				close(settled)
			}
		}()
	}
	return l
}

// unfeed has a run's frames wait from now on.
func (r *Runner) unfeed(of *run) {
	r.feeding.Lock()
	defer r.feeding.Unlock()
	of.fed = false
}

// stop stops the run that is in the machine, whose state is of no use any more.
func (r *Runner) stop() error {
	if r.now == nil || !r.now.runs {
		return nil
	}
	r.now.runs = false
	r.unfeed(r.now)
	return r.cfg.Machine.Stop()
}

// halt stops the run that is in the machine, and keeps its state.
func (r *Runner) halt() {
	now := r.now
	if !now.runs {
		return
	}
	r.unfeed(now)
	now.runs, now.at = false, r.cfg.Clock() // rather too early: the guest's clocks must not go back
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

// unbranch gives the machine back as it was before the first run.
func (r *Runner) unbranch() error {
	err := r.stop()
	if r.branched {
		err = errors.Join(err, r.cfg.Machine.Unbranch())
	}
	r.now, r.branched = nil, false
	r.cfg.Overlay.now.Store(nil)
	return err
}

// Drop ends the runs, and returns when the machine is as it was before the first. After an error it must never run again.
func (r *Runner) Drop() error {
	if !r.used.Load() {
		return nil
	}
	r.End()
	r.turn <- struct{}{}
	defer func() { <-r.turn }()
	return r.follow()
}

// Moment is the guest as a run has left it. Its memory is the image's.
type Moment struct {
	State []byte
	At    time.Duration // when it stopped, on Config.Clock
	// Sent are the last frames that it has sent, and Unread those that it has not got yet. Both are oldest first.
	Sent, Unread []checkpoint.Frame
}

// Take ends the runs with one that goes on as the guest. No epoch has been applied since its common state. After an error the image is of no use.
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

// Close ends the runs for good, and returns when the machine is left alone.
func (r *Runner) Close() {
	r.mu.Lock()
	was := r.closed
	r.closed = true
	r.mu.Unlock()
	if !was {
		close(r.quit)
	}
	_ = r.Drop() // nothing runs any more
}

// Wait returns after Close when the Runner's goroutines have ended. One may be in a function of Config until its stream is closed.
func (r *Runner) Wait() { r.running.Wait() }
