package supervisor

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// competesWithFailover reports whether a proposal would prevent a failover that keeps the guest's connections. A mirror
// would reboot the guest.
func competesWithFailover(c raftstate.Command, a raftstate.Assignment) bool {
	return c.Kind == raftstate.GoSolo && c.Term == a.Term && a.FaultTolerant()
}

// yieldIfLossy gives the replica time to take the guest over if this host's link loses packets. Safety does not depend
// on the wait.
func (k *Supervisor) yieldIfLossy() {
	h := k.host
	until := time.Now().Add(ipc.YieldTime(h.Config.Timeouts.Silence.D()))
	if h.LinkWorks != nil && !h.LinkWorks() {
		k.log.Warn("this host loses packets to the other members: waiting for the replica to take over")
		throttle.Sleep(h.Tasks.Context(), time.Until(until))
	}
}
