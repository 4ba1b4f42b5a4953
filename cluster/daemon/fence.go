package daemon

import (
	"context"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// activeProcesses asks a host's daemon which of its processes may still be running their guests.
func (d *Daemon) activeProcesses(ctx context.Context, host string) (all []raftstate.ProcessID, err error) {
	info, err := d.reports.Of(ctx, host, pollTimeout)
	if err != nil {
		return nil, err
	}
	for _, p := range info.Processes {
		if !p.Stopped && (p.Status == nil || p.Status.Role == ipc.RolePrimary) {
			all = append(all, p.ProcessID)
		}
	}
	return all, nil
}

// fencedBy returns another member that has powered host off within the given time, or "" if no responding member has.
func (d *Daemon) fencedBy(ctx context.Context, host string, during time.Duration) string {
	for name, info := range d.reports.All(ctx, pollTimeout) {
		if ago, off := info.SwitchedOff[host]; off && name != d.name && ago <= during.Seconds() {
			return name
		}
	}
	return ""
}

// runFencer readmits the hosts that this host's previous daemon was fencing when it exited, and then probes the fence
// devices periodically.
func (d *Daemon) runFencer() {
	for !d.node.Current() {
		if !throttle.Sleep(d.ctx, catchUpInterval) {
			return
		}
	}
	d.fencer.ReleaseLeftovers(d.node.Quarantines())
	d.fencer.Probe(d.ctx)
}
