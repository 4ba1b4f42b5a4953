package lockstep

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// The replica is assigned to another host while the first one is still syncing. The first one is dropped at once.
func TestAnotherHostIsSynced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, 0)
		b.r.setKeep(true)
		b.begin()
		b.e.SetPeer(ipc.Peer{ProcessID: processB, Address: "b:1"})
		b.until("the first one is syncing", func() (is bool) { b.r.get(func() { is = b.r.fills == 1 }); return is })
		c := raftstate.ProcessID{Host: "c", Incarnation: 0xc1}
		b.r.get(func() { b.r.processID = c })
		b.e.SetPeer(ipc.Peer{ProcessID: c, Address: "c:1"})
		time.Sleep(time.Second) // less than it may take a replica to acknowledge something
		synctest.Wait()
		b.r.get(func() {
			if b.r.fills != 2 {
				t.Error("the first one keeps syncing")
			}
		})
		b.close()
	})
}
