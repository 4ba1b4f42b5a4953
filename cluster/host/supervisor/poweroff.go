package supervisor

import (
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// restartEvery limits how often a guest boots that keeps powering itself off.
const restartEvery = 10 * time.Second

// classifyStop completes a process's Stop. ordered says that this host has asked the guest to shut down; level is the cluster's.
func classifyStop(c raftstate.Command, ordered bool, level int) raftstate.Command {
	if level < raftstate.DiskSynced.Level() { // the Stop would be refused
		c.FinalEpoch = 0
	} else if !ordered {
		c.Halt = ipc.HaltOf(c)
	}
	return c
}

// restartDelay says why an automatic restart waits; "": it does not.
func restartDelay(a raftstate.Assignment, sinceBoot time.Duration) string {
	if a.Halted == "" || sinceBoot >= restartEvery {
		return ""
	}
	return fmt.Sprintf("it powered itself off right after its start, and is restarted at most every %v", restartEvery)
}
