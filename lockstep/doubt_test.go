package lockstep

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Output that a replica has acknowledged is released in several batches. If a doubt arises between two of them, the
// rest waits until Raft has settled it, because another process may run the guest.
func TestADoubtStopsWhatIsLeaving(t *testing.T) {
	for what, doubt := range map[string]func(*bench){
		"a peer reports a higher term": func(b *bench) { b.e.ReportTerm(99) },
		"this process was stalled":     func(b *bench) { b.jump(time.Second) },
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t, 0)
				b.protect()
				var all []string
				for i := range 4 * flushBatch {
					all = append(all, fmt.Sprint(i))
				}
				b.h.setSilent(true)
				arisen := false
				b.m.check = func(string) {
					if !arisen {
						arisen = true
						doubt(b)
					}
				}
				b.m.guest(func() { // in one epoch
					for _, f := range all {
						b.m.out.Transmit(0, []byte(f))
					}
				})
				synctest.Wait()
				if n := len(b.m.left()); n == 0 || n > flushBatch {
					t.Errorf("%d of %d frames have left, %d at a time", n, len(all), flushBatch)
				}
				b.h.setSilent(false)
				b.until("the rest has left", func() bool { return slices.Equal(b.m.left(), all) })
				b.close()
			})
		})
	}
}

// A process stood still after it was given the guest, and before it began: it asks before anything leaves.
func TestAStallBeforeTheBeginning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.h.setSilent(true)
		decided := b.e.cfg.Now()
		b.jump(time.Second)
		if err := b.e.Begin(Start{Assignment: b.h.now(), Since: decided}); err != nil {
			t.Fatal(err)
		}
		b.m.send("first")
		synctest.Wait()
		if got := b.m.left(); len(got) != 0 || !slices.Contains(b.h.kinds, raftstate.Confirm) {
			t.Errorf("left: %q, asked: %v", got, b.h.kinds)
		}
		b.h.setSilent(false)
		b.until("it has left", func() bool { return len(b.m.left()) == 1 })
		b.close()
	})
}
