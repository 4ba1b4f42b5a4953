package supervisor

import (
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// minRestartInterval limits how often a guest boots that keeps powering itself off.
const minRestartInterval = 10 * time.Second

// classifyStop completes a process's Stop. requested is true if this host asked the guest to shut down. level is the
// cluster's level.
func classifyStop(c raftstate.Command, requested bool, level int) raftstate.Command {
	if level < raftstate.DiskSynced.Level() { // the Stop would be rejected
		c.FinalEpoch = 0
	} else if !requested {
		c.Halt = ipc.HaltOf(c)
	}
	return c
}

// classifySuspend completes a process's Stop with Suspend, in which older members ignore FinalEpoch.
func classifySuspend(c raftstate.Command, level int) raftstate.Command {
	if level >= raftstate.SecondCopyLevel {
		c.SuspendEpoch = c.FinalEpoch
	}
	c.FinalEpoch = 0
	return c
}

// restartDelay returns why an automatic restart has to wait, or "".
func restartDelay(a raftstate.Assignment, sinceBoot time.Duration) string {
	if a.Halted == "" || sinceBoot >= minRestartInterval {
		return ""
	}
	return fmt.Sprintf("it powered itself off right after its start, and is restarted at most every %v", minRestartInterval)
}
