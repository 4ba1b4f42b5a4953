package daemon

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/failover/stonith"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// trackFaults detects faults from an assignment that Raft has applied. It does not block.
func (d *Daemon) trackFaults(a raftstate.Assignment, exists bool) {
	if a.IsTrial() {
		return // its faults are part of the trial
	}
	was, lost := d.quarantine.Observe(a, exists, d.node.Current())
	if lost != "" && a.Primary.Host == d.name && !was.IsGone(was.Primary) {
		d.fencer.Lost(stonith.Loser{Guest: a.Guest, Term: a.Term, ProcessID: was.Primary})
	}
}

const quarantineInterval = time.Second

// watchQuarantine logs an event and wakes the supervisors whenever the set of quarantined hosts changes.
func (d *Daemon) watchQuarantine() {
	for throttle.Sleep(d.ctx, quarantineInterval) {
		if d.quarantine.LogChanges() {
			d.supervisors.Wake()
		}
	}
}
