package keeper

import (
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
)

// restartEvery limits how often a guest boots that keeps powering itself off.
const restartEvery = 10 * time.Second

// classifyStop completes a process's Stop. ordered says that this host has asked the guest to shut down; level is the cluster's.
func classifyStop(c pact.Command, ordered bool, level int) pact.Command {
	if level < pact.DiskSynced.Level() { // until level 4: the Stop would be refused
		c.FinalEpoch = 0
	} else if !ordered {
		c.Halt = link.HaltOf(c)
	}
	return c
}

// restartDelay says why an automatic restart waits; "": it does not.
func restartDelay(a pact.Assignment, sinceBoot time.Duration) string {
	if a.Halted == "" || sinceBoot >= restartEvery {
		return ""
	}
	return fmt.Sprintf("it powered itself off right after its start, and is restarted at most every %v", restartEvery)
}
