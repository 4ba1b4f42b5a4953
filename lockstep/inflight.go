package lockstep

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/initialsync"
	"github.com/pollux-ha/pollux/lockstep/repair"
	"github.com/pollux-ha/pollux/vmm"
)

// epoch is a captured epoch.
type epoch struct {
	checkpoint.Epoch
	capture    *vmm.Capture           // nil if the epoch was sealed without a capture
	bytes      int                    // size of pages and disk writes, before encoding
	source     *initialsync.Sync      // the sync that owns copied
	copied     initialsync.Batch      // pages that a sync copied while the guest ran, sent as Background
	sums       *checkpoint.PageSums   // sent after the epoch, for the replica to compare; may be nil
	scrubbed   []checkpoint.DiskWrite // scrubbed disk ranges whose checksums are sent after the epoch
	background bool                   // no output waits before the replica has acknowledged this epoch
	run        *stream                // stream on which the replica is asked to run from this epoch; nil if none
	captured   time.Duration          // time of the capture, on the clock of Config.Now

	digest checkpoint.Digest // the stream's chained digest including this epoch; zero until it is sent
	sentAt time.Duration     // when the last byte was sent, on the clock of Config.Now; 0 if not yet
}

// size returns the approximate size of the encoder's input, in bytes.
func (ep *epoch) size() int {
	bytes := len(ep.Data) + ep.Patches.Bytes() + ep.copied.Bytes()
	for i := range ep.Writes {
		bytes += len(ep.Writes[i].Data)
	}
	return bytes
}

// mayChange reports whether the epoch may change a page on the replica.
func (ep *epoch) mayChange(page uint32) bool {
	return len(ep.Background) > 0 || repair.InEpoch(ep.Pages, ep.Zero, page) || ep.Patches.Has(page)
}

// inFlight holds the captured epochs that the replica has not acknowledged, and a pool of capture buffers. Buffers are
// reused because faulting in fresh memory costs many times more than copying into it.
type inFlight struct {
	epochs []*epoch // ascending
	free   []*vmm.Capture
	spare  []*checkpoint.Patches
}

// capture returns the largest free buffer for the next epoch, or a new one.
func (f *inFlight) capture() *vmm.Capture {
	if n := len(f.free); n > 0 {
		slices.SortStableFunc(f.free, func(a, b *vmm.Capture) int { return cap(a.Data) - cap(b.Data) })
		c := f.free[n-1]
		f.free = f.free[:n-1]
		return c
	}
	return vmm.NewCapture(1)
}

// patches returns a buffer for the next epoch's patches.
func (f *inFlight) patches() *checkpoint.Patches {
	if n := len(f.spare); n > 0 {
		p := f.spare[n-1]
		f.spare = f.spare[:n-1]
		return p
	}
	return &checkpoint.Patches{}
}

// recycle returns a buffer to the pool.
func (f *inFlight) recycle(c *vmm.Capture) {
	if c != nil {
		f.free = append(f.free, c)
	}
}

func (f *inFlight) add(ep *epoch) { f.epochs = append(f.epochs, ep) }

// find returns an epoch by its number, or nil.
func (f *inFlight) find(number raftstate.Epoch) *epoch {
	for _, ep := range f.epochs {
		if ep.Number == number {
			return ep
		}
	}
	return nil
}

// after returns the first epoch with a higher number, or nil.
func (f *inFlight) after(number raftstate.Epoch) *epoch {
	for _, ep := range f.epochs {
		if ep.Number > number {
			return ep
		}
	}
	return nil
}

// removeThrough removes all epochs through upTo and recycles their buffers.
func (f *inFlight) removeThrough(upTo raftstate.Epoch) {
	n := 0
	for ; n < len(f.epochs) && f.epochs[n].Number <= upTo; n++ {
		f.recycle(f.epochs[n].capture)
		if ep := f.epochs[n]; ep.source != nil {
			ep.source.Recycle(ep.copied)
		}
		checkpoint.Recycle(f.epochs[n].Writes)
		if p := f.epochs[n].Patches; p != nil {
			f.spare = append(f.spare, p)
		}
	}
	f.epochs = slices.Delete(f.epochs, 0, n)
}

// drop forgets all epochs.
func (f *inFlight) drop() {
	for _, ep := range f.epochs {
		f.recycle(ep.capture)
	}
	f.epochs = nil
}

// missing returns how many more buffers are needed to have limit epochs in flight.
func (f *inFlight) missing(limit int) int { return limit - len(f.epochs) - len(f.free) }

// preallocate preallocates, outside any pause, buffers for all epochs that can be in flight. The first holds
// Config.DirtyBudget pages. Each further one is half the size of the previous, because it only holds what the guest
// writes while the others are in flight. Buffers grow on demand.
func (t *peer) preallocate() {
	t.e.mu.Lock()
	missing := t.unacked.missing(t.cfg.InFlight)
	if !t.e.core.NeedsMemory() {
		missing = 0
	}
	t.e.mu.Unlock()
	pages := min(t.cfg.DirtyBudget, t.cfg.Machine.RAM().Pages())
	for n := range missing {
		c := vmm.NewCapture(pages >> n)
		t.e.mu.Lock()
		t.unacked.recycle(c)
		t.e.mu.Unlock()
	}
}
