package lockstep

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
)

// What a guest has written while its replica could not be reached follows in parts: it stands still for none of them for long.
func TestResumeInParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.e.cfg.DirtyBudget = 32
		b.protect()
		b.quiet()
		b.outage()
		b.r.get(func() { b.r.gone = false })
		b.untilMode("protected")
		b.quiet()
		b.same()
		if b.m.largest != b.e.cfg.DirtyBudget {
			t.Errorf("%d pages are copied in one pause, %d may be", b.m.largest, b.e.cfg.DirtyBudget)
		}
		if b.r.fills != 1 || b.r.resumes == 0 {
			t.Errorf("%d syncs, %d resumptions", b.r.fills, b.r.resumes)
		}
		b.close()
	})
}

// A guest that writes more than a capture may copy, all the time, gets its replica all the same, and runs until output waits for that.
func TestBusyGuestIsSynced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.e.cfg.DirtyBudget = 16
		b.begin()
		b.e.SetPeer(ipc.Peer{ProcessID: processB, Address: "b:1"})
		stood := 0
		for n := 0; b.status().Mode != "protected"; n++ {
			if n > 20000 {
				t.Fatalf("after %v of work: %+v", time.Duration(n)*time.Millisecond, b.status())
			}
			ran := b.m.guest(func() {
				for i := range 200 {
					b.m.writePage(3*i, byte(n))
				}
			})
			if !ran && !b.e.gated() {
				stood++
			}
			time.Sleep(time.Millisecond)
		}
		if stood > 0 {
			t.Errorf("the guest stood still %d times before its output had to wait", stood)
		}
		b.quiet()
		b.same()
		b.close()
	})
}

// A guest that writes to its disks faster than the link can carry stalls only briefly while its replica is syncing, as
// long as there is space for what it writes.
func TestDiskWritesOfASync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 1<<20)
		copy(b.r.disks[0].data, b.m.disks[0].data) // what is copied of the disk would count, too
		b.e.cfg.WriteBytes = 64 << 10
		b.r.setKeep(true)
		b.begin()
		b.e.SetPeer(ipc.Peer{ProcessID: processB, Address: "b:1"})
		b.until("as many epochs as may be on their way", func() bool { return int(b.status().EpochCaptured) == b.e.cfg.InFlight })
		still, longest, ran := 0, 0, 0
		for b.held() <= 4*b.e.cfg.WriteBytes {
			if b.m.writeDisk(0, 0, make([]byte, 4096)) {
				still = 0
				ran++
			} else {
				still++
				longest = max(longest, still)
			}
			time.Sleep(time.Millisecond)
		}
		if longest == 0 || longest > 10 || ran < 64 {
			t.Errorf("the guest stood still for %d ms at a time, and wrote %d times", longest, ran)
		}
		for range 500 {
			b.m.writeDisk(0, 0, make([]byte, 4096))
			time.Sleep(time.Millisecond)
		}
		if most := b.held(); most > 5*b.e.cfg.WriteBytes {
			t.Errorf("%d bytes of disk writes are kept", most)
		}
		b.r.setKeep(false)
		b.untilMode("protected")
		b.quiet()
		b.same()
		b.close()
	})
}

func (e *Engine) gated() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.core.Gated()
}

// The replica acknowledges nothing before it has been sent again what it has lost. So epochs follow until one has brought it, though as many
// are on their way as may be. The guest stands still for none of them for long.
func TestLostPagesDoNotWaitForTheirTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.e.cfg.DirtyBudget = 32
		b.protect()
		b.quiet()
		b.outage()
		b.r.get(func() { b.r.gone = false })
		b.r.setKeep(true)
		b.until("as many epochs as may be on their way", func() bool {
			var kept int
			b.r.get(func() { kept = len(b.r.kept) })
			return kept == b.e.cfg.InFlight
		})
		const lost = testPages - 1
		var w *fakeWriter
		b.r.get(func() { w = b.r.w })
		if err := w.Write(&checkpoint.PagesLost{Pages: []uint32{lost}}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		b.r.get(func() {
			if b.r.ram.Page(lost)[0] != 0x77 {
				t.Error("the page has not been sent again")
			}
		})
		b.r.setKeep(false)
		b.untilMode("protected")
		b.quiet()
		b.same()
		if b.m.largest > b.e.cfg.DirtyBudget {
			t.Errorf("%d pages are copied in one pause, %d may be", b.m.largest, b.e.cfg.DirtyBudget)
		}
		b.close()
	})
}
