package pair

import (
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// A request for the memory ends with its lease, and a switchover that was requested too early is not remembered.
func TestMemoryLeaseExpires(t *testing.T) {
	whileMirrored(t, func(w *world, a raftstate.Assignment) {
		e := w.process(a.Primary).roles.Engine()
		e.RequestMemory(2 * time.Second)
		e.Switchover()
		w.until("the memory is copied", func() bool { return w.assignment().FaultTolerant() })
		w.until("the lease expires", func() bool { return w.assignment().Mirrored })
		w.expect(a, a.Primary, 2, 0)
	})
}

func TestRestartLeaseOverridesTheMode(t *testing.T) {
	inBothModes(t, func(w *world, _ *process) {
		a := w.assignment()
		e := w.process(a.Primary).roles.Engine()
		e.RequestMemory(time.Hour)
		e.PrepareRestart(time.Hour)
		w.until("the guest is mirrored", func() bool { return w.assignment().Mirrored })
		e.PrepareRestart(0)
		w.until("the memory is copied", func() bool { return w.assignment().FaultTolerant() })
		w.expect(a, a.Primary, 2, 0)
	})
}
