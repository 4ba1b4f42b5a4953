package lockstep

import (
	"bytes"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// An epoch that was sent may have to be sent again, so its buffers are recycled only once the replica holds it.
func TestUnacknowledgedWritesKeepTheirBuffers(t *testing.T) {
	// A pool keeps a buffer for the P that returned it, and drops it in a garbage collection.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 4*platform.ChunkBytes)
		defer b.close()
		b.protect()
		b.quiet()
		b.r.setKeep(true)
		want := bytes.Repeat([]byte{7}, platform.ChunkBytes)
		data := platform.NewChunk(len(want))
		copy(data, want)
		b.m.guest(func() { b.e.DiskWritten(0, 0, data) })
		b.m.send("written")
		b.until("sent", func() (sent bool) {
			b.e.mu.Lock()
			defer b.e.mu.Unlock()
			all := b.e.peer.unacked.epochs
			return len(all) > 0 && all[len(all)-1].digest != checkpoint.Digest{}
		})
		synctest.Wait()
		for range 100 {
			clear(platform.NewChunk(len(want)))
		}
		if !bytes.Equal(data, want) {
			t.Error("the buffer was reused")
		}
	})
}
