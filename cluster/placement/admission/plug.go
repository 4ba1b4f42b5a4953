package admission

import (
	"context"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// plugTimeout is how long an operation waits for devices to be plugged or unplugged. That continues afterwards.
	plugTimeout      = 20 * time.Second
	plugPollInterval = 100 * time.Millisecond
)

// AwaitHotplug waits until a guest's disks and NICs have been plugged or unplugged, or are stuck. It returns the
// guest's assignment at that time, and the reasons for any that are pending.
func (h *Hosts) AwaitHotplug(ctx context.Context, guest string) (a raftstate.Assignment, why []string, err error) {
	for end := time.Now().Add(plugTimeout); ; {
		if a, err = h.deps.Node.Find(guest); err != nil || len(a.Steps()) == 0 {
			return a, nil, err
		}
		stuck, why := 0, []string(nil)
		for _, p := range a.ProcessIDs() {
			asked := a
			asked.Spec = raftstate.Spec{Hosts: a.Spec.Hosts}
			switch there, err := h.queryCapacity(ctx, p.Host, asked); {
			case err != nil:
				why = append(why, p.Host+" is not responding")
			case there.NoPlugs:
				return a, []string{"the guest's process on " + p.Host + " runs an earlier version, without hot plug: try `pollux guest renew " + textfmt.Shell(guest) + "`"}, nil
			case there.Plugging != nil && there.Plugging.Turn == a.Plugging.Turn:
				stuck, why = stuck+len(there.Plugging.Stuck), append(why, there.Plugging.Descriptions()...)
			}
		}
		if stuck >= len(a.Steps()) || time.Now().After(end) || !throttle.Sleep(ctx, plugPollInterval) {
			return a, why, nil
		}
	}
}

// plugging returns the hot plug status of the guest's process on this host. unsupported is true if the process lacks
// hot plug.
func (h *Hosts) plugging(guest string) (status *ipc.Hotplug, unsupported bool) {
	for _, p := range h.deps.Supervisors.Processes() {
		if _, s, reported := p.LastReport(); p.Guest == guest && reported {
			return s.Plugging, !p.Supports(ipc.CommandPlug)
		}
	}
	return nil, false
}
