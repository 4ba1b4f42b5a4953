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

// epoch is one that was captured.
type epoch struct {
	checkpoint.Epoch
	capture   *vmm.Capture           // nil: it carries only disk writes
	bytes     int                    // of pages and disk writes, before encoding
	source    *initialsync.Fill      // of copied
	copied    initialsync.Batch      // what a synchronization has copied beside the guest, in Background
	sums      *checkpoint.PageSums   // follow the epoch, for the replica to compare; may be nil
	looks     []checkpoint.DiskWrite // pieces of disks of which sums follow the epoch
	unhurried bool                   // output does not wait before the replica has acknowledged this epoch
	run       *stream                // on which the replica is asked to run from it; nil: none
	captured  time.Duration          // when, on the clock of Config.Now

	digest checkpoint.Digest // of the stream's chain with this epoch; zero until it has been sent
	sentAt time.Duration     // when the last byte was, on the clock of Config.Now; 0: not yet
}

// size is about how many bytes the encoder gets.
func (ep *epoch) size() int {
	bytes := len(ep.Data) + ep.Patches.Bytes() + ep.copied.Bytes()
	for i := range ep.Writes {
		bytes += len(ep.Writes[i].Data)
	}
	return bytes
}

// brings reports whether the epoch may change a page on the replica.
func (ep *epoch) brings(page uint32) bool {
	return len(ep.Background) > 0 || repair.Brings(ep.Pages, ep.Zero, page) || ep.Patches.Has(page)
}

// flight is the captured epochs that the replica has not acknowledged, and the memory that epochs are captured into. That is used
// again: memory that has not been touched yet costs many times what copying into it does.
type flight struct {
	epochs []*epoch // ascending
	free   []*vmm.Capture
	spare  []*checkpoint.Patches
}

// capture returns memory for the next epoch: the largest that is free.
func (f *flight) capture() *vmm.Capture {
	if n := len(f.free); n > 0 {
		slices.SortStableFunc(f.free, func(a, b *vmm.Capture) int { return cap(a.Data) - cap(b.Data) })
		c := f.free[n-1]
		f.free = f.free[:n-1]
		return c
	}
	return vmm.NewCapture(1)
}

// patches returns memory for the next epoch's patches.
func (f *flight) patches() *checkpoint.Patches {
	if n := len(f.spare); n > 0 {
		p := f.spare[n-1]
		f.spare = f.spare[:n-1]
		return p
	}
	return &checkpoint.Patches{}
}

// giveBack returns memory whose content has no use any more.
func (f *flight) giveBack(c *vmm.Capture) {
	if c != nil {
		f.free = append(f.free, c)
	}
}

func (f *flight) add(ep *epoch) { f.epochs = append(f.epochs, ep) }

// find returns an epoch by its number, or nil.
func (f *flight) find(number raftstate.Epoch) *epoch {
	for _, ep := range f.epochs {
		if ep.Number == number {
			return ep
		}
	}
	return nil
}

// after returns the first epoch after one, or nil.
func (f *flight) after(number raftstate.Epoch) *epoch {
	for _, ep := range f.epochs {
		if ep.Number > number {
			return ep
		}
	}
	return nil
}

// land takes epochs up to one off the list.
func (f *flight) land(upTo raftstate.Epoch) {
	n := 0
	for ; n < len(f.epochs) && f.epochs[n].Number <= upTo; n++ {
		f.giveBack(f.epochs[n].capture)
		if ep := f.epochs[n]; ep.source != nil {
			ep.source.GiveBack(ep.copied)
		}
		checkpoint.Recycle(f.epochs[n].Writes)
		if p := f.epochs[n].Patches; p != nil {
			f.spare = append(f.spare, p)
		}
	}
	f.epochs = slices.Delete(f.epochs, 0, n)
}

// drop forgets all epochs.
func (f *flight) drop() {
	for _, ep := range f.epochs {
		f.giveBack(ep.capture)
	}
	f.epochs = nil
}

// missing is how many captures there is no memory for, of as many as can be in flight.
func (f *flight) missing(most int) int { return most - len(f.epochs) - len(f.free) }

// provide makes room for all epochs that can be in flight, outside of any pause. The first gets room for as many pages as end an epoch, and
// each further one for half as many: it only has what the guest writes while the others are on their way. It grows for a guest that needs more.
func (t *peer) provide() {
	t.e.mu.Lock()
	missing := t.flight.missing(t.cfg.InFlight)
	if !t.e.core.NeedsMemory() {
		missing = 0
	}
	t.e.mu.Unlock()
	pages := min(t.cfg.DirtyBudget, t.cfg.Machine.RAM().Pages())
	for n := range missing {
		c := vmm.NewCapture(pages >> n)
		t.e.mu.Lock()
		t.flight.giveBack(c)
		t.e.mu.Unlock()
	}
}
