package lockstep

import (
	"testing"
	"testing/synctest"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// The disk of a replica that has not reported yet may hang too.
func TestOnlyAnOldReplicaGetsTheGuestUntested(t *testing.T) {
	for _, reports := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t, readDisk)
			b.protect()
			b.e.SetPeer(ipc.Peer{ProcessID: processB, Patches: true, Health: reports, Address: "b:1"})
			if surrendered := b.e.DiskHangs("test"); surrendered == reports {
				t.Errorf("the replica can report: %t, surrendered: %t", reports, surrendered)
			}
			b.close()
		})
	}
}
