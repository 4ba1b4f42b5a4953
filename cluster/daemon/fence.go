package daemon

import (
	"context"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// acting asks a host's daemon which processes there may still run their guests.
func (d *Daemon) acting(ctx context.Context, host string) (all []raftstate.ProcessID, err error) {
	info, err := d.reports.Of(ctx, host, pollTimeout)
	if err != nil {
		return nil, err
	}
	for _, p := range info.Processes {
		if p.Status == nil || p.Status.Role == ipc.RolePrimary {
			all = append(all, p.ProcessID)
		}
	}
	return all, nil
}

// fenced asks the other hosts which of them has switched a host off during the last while; "": none that answers.
func (d *Daemon) fenced(ctx context.Context, host string, during time.Duration) string {
	for name, info := range d.reports.All(ctx, pollTimeout) {
		if ago, off := info.SwitchedOff[host]; off && name != d.name && ago <= during.Seconds() {
			return name
		}
	}
	return ""
}

// endFencings lets hosts in again that an earlier daemon of this host was fencing when it ended. Then it has the fence devices asked from time
// to time.
func (d *Daemon) endFencings() {
	for !d.node.Current() {
		if !throttle.Sleep(d.ctx, catchUpEvery) {
			return
		}
	}
	d.fencer.EndLeftovers(d.node.Out())
	d.fencer.Probe(d.ctx)
}
