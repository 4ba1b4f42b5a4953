package lockstep

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/lockstep/initialsync"
)

// held is how many bytes of disk writes wait for the next epoch.
func (b *bench) held() int {
	b.e.mu.Lock()
	defer b.e.mu.Unlock()
	return b.e.diskWrites.bytes
}

// A replica behind a link that is slower than this host's disk is synced no faster than epochs leave. Otherwise each
// epoch would be larger than the one before, and the guest would stall for it.
func TestSyncWaitsForTheLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 64 << 20
		b := newBench(t, size)
		copy(b.m.disks[0].data, bytes.Repeat([]byte{1}, size))
		b.r.setKeep(true) // as if it had not all of them yet
		b.begin()
		b.e.SetPeer(ipc.Peer{ProcessID: processB, Address: "b:1"})
		most := 0
		for range 200 { // two seconds of the bubble's time
			time.Sleep(10 * time.Millisecond)
			most = max(most, b.held())
			if !b.m.guest(func() {}) {
				t.Errorf("the guest stands still, %d MiB wait for the next epoch", b.held()>>20)
				break
			}
		}
		if limit := b.e.cfg.WriteBytes + initialsync.MaxUncaptured; most > limit {
			t.Errorf("%d MiB wait for the next epoch, %d should be the most", most>>20, limit>>20)
		}
		b.r.setKeep(false)
		b.untilMode("protected")
		b.close()
	})
}

// While a replica is slow to answer whether a stream continues, the guest's disk writes are not buffered without limit.
func TestWritesOfAHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 1<<20)
		b.e.cfg.WriteBytes = 16 << 10
		b.protect()
		b.quiet()
		busy := make(chan struct{})
		b.r.get(func() { b.r.busy = busy })
		b.r.cut()
		most := 0
		for range 4000 { // four seconds of it
			time.Sleep(time.Millisecond)
			b.m.writeDisk(0, 0, make([]byte, 4096))
			most = max(most, b.held())
		}
		if limit := 5 * b.e.cfg.WriteBytes; most > limit {
			t.Errorf("%d bytes of disk writes are kept, %d should be the most", most, limit)
		}
		b.r.get(func() { b.r.busy = nil })
		close(busy)
		b.close()
	})
}
