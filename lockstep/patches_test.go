package lockstep

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/vmm"
)

// changeAndReply changes one byte of a page, and waits for the epoch that has it.
func (b *bench) changeAndReply(page int) {
	b.t.Helper()
	before := len(b.m.left())
	b.m.guest(func() {
		b.m.ram.Page(page)[100]++
		b.m.dirty[page] = true
	})
	b.m.send("reply")
	b.until("the reply has left", func() bool { return len(b.m.left()) > before })
	synctest.Wait()
	b.same()
}

func TestOnlyAReplicaThatReadsPatchesGetsThem(t *testing.T) {
	for _, reads := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t, 0)
			b.protect()
			b.changeAndReply(40)
			b.e.SetPeer(ipc.Peer{ProcessID: processB, Address: "b:1", Patches: reads})
			b.e.mu.Lock()
			b.e.peer.unacked.spare = nil
			b.e.mu.Unlock()
			b.changeAndReply(40)
			b.e.mu.Lock()
			used := b.e.peer.unacked.spare
			if patched := len(used) > 0 && (&epoch{Epoch: checkpoint.Epoch{Patches: used[0]}}).mayChange(40); patched != reads {
				t.Errorf("it reads patches: %t; the page was patched: %t", reads, patched)
			}
			b.e.mu.Unlock()
			b.close()
		})
	}
}

func TestACaptureFailsAfterItsPatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.protect()
		b.changeAndReply(40)
		b.m.guest(func() { b.m.fail = vmm.ErrMemoryFault })
		b.changeAndReply(40)
		b.close()
	})
}

// A page that is patched, or the same again, may have held something else when the scrub summed it up.
func TestDirtyPagesAreNotScrubbed(t *testing.T) {
	r, s := repairs{e: &Engine{}}, &stream{sums: &checkpoint.PageSums{Pages: []uint32{1, 2}, Sums: []uint64{0, 0}}}
	if m := r.takeSums(s, &epoch{capture: &vmm.Capture{Dirty: []uint32{1}}}); !slices.Equal(m.Pages, []uint32{2}) {
		t.Errorf("sums of %v", m.Pages)
	}
}
