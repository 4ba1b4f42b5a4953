package pair

import (
	"fmt"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// A guest never moves onto the host whose link loses packets, although that host's requests often reach Raft first.
func TestLossNeverAttractsAGuest(t *testing.T) {
	const runs = 20
	t.Setenv("TMPDIR", "/dev/shm")
	s := newStage(t)
	for _, place := range of(onReplica, onPrimary) {
		for seed := range uint64(runs) {
			mode := []raftstate.OutputMode{"", raftstate.AlwaysLockstep, raftstate.Mirror}[seed%3]
			t.Run(fmt.Sprintf("%s/%s/%d", place, mode.Named(), seed), func(t *testing.T) {
				onSeededServers(t, s, seed, mode, false, func(w *world) {
					w.sleep(silence)
					before, from := w.assignment(), w.snapshot().Index()
					lossy, allowed := before.Replica.Host, 0
					if place == onPrimary {
						lossy, allowed = before.Primary.Host, 1 // away from the faulty host
					}
					w.inject(&partFault{part: sharedLink, kind: failing, host: lossy, began: time.Now(), until: time.Now().Add(time.Minute)})
					w.sleep(time.Minute)
					if d := w.decisionsAfter(from); d[raftstate.Promote]+d[raftstate.Surrender]+d[raftstate.Switchover] > allowed || len(d) == 0 {
						t.Errorf("decisions: %v", d)
					}
				})
			})
		}
	}
}
