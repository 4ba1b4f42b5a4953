package lockstep

import (
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/lockstep/epochs"
	"github.com/pollux-ha/pollux/lockstep/initialsync"
	"github.com/pollux-ha/pollux/lockstep/precopy"
	"github.com/pollux-ha/pollux/vmm"
)

// memoryCopy pre-copies a mirrored guest's memory in rounds. Its pages travel in epochs that end without a pause. A
// pause only reads the next page numbers from the dirty log, until so few are left that it copies them. The copy
// survives a broken stream, and a resync of the disks after it.
//
// e.mu guards its fields.
type memoryCopy struct {
	e          *Engine
	sync       *initialsync.Sync
	rounds     precopy.Rounds
	batches    precopy.Batches
	delayTimer *time.Timer
	// now is the time of the last ack, count or expired delay. Reading the clock each time would slow replies.
	now time.Duration

	harvestDue bool // sync has no pages left to copy
	stopped    bool // the throttle is currently stopping the vCPUs

	used, sent int // pages with content: to copy in the first round, and sent in total
	dirty      int // pages in the dirty log, as of countedAt
	countedAt  time.Duration
}

// newMemoryCopy returns a new copy. dirtyOnly is for a replica that lacks only the pages in the dirty log.
func newMemoryCopy(e *Engine, dirtyOnly bool) *memoryCopy {
	ram := e.cfg.Machine.RAM()
	c := &memoryCopy{e: e, sync: initialsync.New(initialsync.Config{Machine: e.cfg.Machine, Pages: min(e.cfg.SyncPages, ram.Pages()), DisksOnly: dirtyOnly, Now: e.cfg.Now})}
	if c.sync.SetBatch(c.batches.Pages()); !dirtyOnly {
		c.used = ram.UsedPages()
	}
	return c
}

// active reports whether c is non-nil and is waiting neither for the disks nor for its turn.
func (c *memoryCopy) active() bool {
	return c != nil && c.e.core.Mirrored() && c.e.peer.live() != nil && !c.e.peer.progress.waiting
}

func (c *memoryCopy) throttles() bool { return c.active() && c.rounds.Throttles() }

func (c *memoryCopy) batchDue() bool {
	return c.active() && c.batches.Due(c.now, c.throttles()) && c.sync.BatchReady()
}

// left estimates the number of pages that the replica lacks.
func (c *memoryCopy) left() int {
	if c.rounds.Done == 0 {
		return min(max(c.used-c.sent, 0), c.sync.PagesLeft()) + c.dirty
	}
	return c.sync.PagesLeft() + c.dirty
}

// count updates the number of dirty pages. It releases e.mu while counting.
func (c *memoryCopy) count(now time.Duration) {
	rounds := c.rounds
	dirty := c.e.countDirty()
	if c.e.capturing || c.rounds != rounds { // a pause may have harvested some of them
		return
	}
	c.now, c.countedAt, c.dirty = max(c.now, now), now, dirty
	c.rounds.Counted(c.sent, c.left())
}

// load adds the next batch, if one is due, to an epoch that ends without a pause. hasOutput is true if replies wait for
// the epoch.
func (c *memoryCopy) load(ep *epoch, hasOutput bool) {
	due := c.batchDue()
	if c.batches.Sealed(due, ep.bytes); due {
		ep.source, ep.copied = c.sync, c.sync.Take()
		ep.Background = ep.copied.List
		ep.bytes += ep.copied.Bytes()
		c.sent += ep.copied.Bytes() / checkpoint.PageSize
	}
	if c.sync.SetBatch(c.batches.Pages()); hasOutput {
		c.batches.Output(ep.captured)
	}
}

// requeue takes back the pages of epochs that will never be acknowledged.
func (c *memoryCopy) requeue(epochs []*epoch) {
	for _, ep := range epochs {
		if ep.source == c.sync {
			c.sent -= ep.copied.Bytes() / checkpoint.PageSize
			c.sync.Requeue(ep.copied)
		}
	}
	c.batches, c.harvestDue = precopy.Batches{}, false
	c.sync.SetBatch(c.batches.Pages())
}

// hasDirtyPages reports whether an epoch has pages from the dirty log, which a memoryCopy can't take back.
func (ep *epoch) hasDirtyPages() bool { return len(ep.Pages)+len(ep.Zero) > 0 || ep.Patches != nil }

// acked is called after an acknowledged epoch has been removed from peer.unacked.
func (c *memoryCopy) acked(ep *epoch, now, took time.Duration) {
	c.now = now
	inFlight := 0
	for _, o := range c.e.peer.unacked.epochs {
		if o.source == c.sync {
			inFlight++
		}
	}
	if delay := c.batches.Acked(now, took, ep.source == c.sync, inFlight); delay > 0 {
		callAfter(&c.delayTimer, delay, c.delayExpired)
	}
}

func (c *memoryCopy) delayExpired() {
	c.e.mu.Lock()
	defer c.e.mu.Unlock()
	c.now = c.e.cfg.Now()
	c.e.kick()
}

// listOnlyDiffer is a vmm.Differ that keeps a capture from copying its pages, unless they are the last few.
type listOnlyDiffer struct {
	capture *vmm.Capture
	final   int
}

func (listOnlyDiffer) Begin(int)    {}
func (listOnlyDiffer) Changed() int { return 0 }

func (l listOnlyDiffer) Diff(_ int, _ []byte, pages []uint32) uint64 {
	if l.capture.Partial || len(l.capture.Dirty) > l.final {
		return 0
	}
	return 1<<len(pages) - 1
}

func (c *memoryCopy) prepare(capture *vmm.Capture) {
	capture.MaxPages, capture.Differ = max(c.e.cfg.DirtyBudget, c.rounds.Final), listOnlyDiffer{capture, c.rounds.Final}
}

// harvested handles a capture that was set up by prepare, and reports whether it completes the copy.
func (c *memoryCopy) harvested(capture *vmm.Capture) (complete bool) {
	pages := len(capture.Dirty) + len(capture.Zero)
	c.harvestDue, c.dirty = false, max(c.dirty-pages, 0)
	c.rounds.Harvested(pages, capture.Partial)
	c.sync.Notify()
	if len(capture.Pages) == len(capture.Dirty) {
		return !capture.Partial
	}
	c.sync.Recopy(capture.Dirty)
	capture.Dirty = capture.Dirty[:0]
	return false
}

// run copies pages until the copy is complete or abandoned, or the stream ends. The caller must not hold e.mu.
func (c *memoryCopy) run(s *stream) error {
	quit, done := make(chan struct{}), make(chan struct{})
	go func() { defer close(done); c.throttle(quit) }()
	defer func() { close(quit); <-done }()
	yielder := c.e.peer.newYielder()
	for !c.sync.Ended() {
		copied, err := c.sync.Copy(nil)
		if err == nil && !copied {
			err = c.advance()
		}
		if err != nil {
			return err
		}
		if yielder.Yield(); copied {
			c.sync.Notify()
		}
		select {
		case <-c.sync.Wake():
		case <-s.closed:
			return nil
		}
	}
	return nil
}

// advance triggers sending of the copied pages, or requests a pause to harvest more. The caller must not hold e.mu.
func (c *memoryCopy) advance() error {
	e := c.e
	e.mu.Lock()
	defer e.mu.Unlock()
	defer e.kick()
	if c.harvestDue || c.sync.PagesLeft() > 0 || c.sync.Ended() {
		return nil
	}
	if c.rounds.Over() {
		e.mu.Unlock()
		dirty, err := e.cfg.Machine.DirtyCount()
		e.mu.Lock()
		if err != nil {
			return fmt.Errorf("count dirty pages: %w", err)
		}
		before := c.rounds.Throttle
		c.rounds.Next(c.sent, dirty, precopy.Limits{Budget: e.cfg.DirtyBudget, Link: min(e.epochs.SizeLimit()/checkpoint.PageSize, 4*e.cfg.DirtyBudget), Max: epochs.MaxBytes / checkpoint.PageSize})
		if c.dirty = dirty; c.rounds.Throttle != before {
			e.log.Warn("throttling the vCPUs so that the memory copy converges", zap.Float64("stopped", c.rounds.Throttle), zap.Int("dirty_pages", dirty))
		}
	}
	c.harvestDue = true
	return nil
}

// throttle stops and starts the vCPUs until quit is closed. The caller must not hold e.mu.
func (c *memoryCopy) throttle(quit <-chan struct{}) {
	e := c.e
	for since := e.cfg.Now(); ; {
		e.mu.Lock()
		now, wait := e.cfg.Now(), c.rounds.RunFor()
		if c.stopped = !c.stopped && c.throttles(); c.stopped {
			wait = c.rounds.StopFor(now - since)
		}
		since = now
		e.kick()
		e.mu.Unlock()
		select {
		case <-time.After(wait):
		case <-quit:
			return
		}
	}
}
