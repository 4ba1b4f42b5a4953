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
	// plugTime is how long an order waits for devices to come or go. They still do afterwards.
	plugTime = 20 * time.Second
	plugLook = 100 * time.Millisecond
)

// AwaitSteps waits until a guest's disks and network cards have come or gone, or can't. It returns the guest as it is then, and why they have not.
func (h *Hosts) AwaitSteps(ctx context.Context, guest string) (a raftstate.Assignment, why []string, err error) {
	for end := time.Now().Add(plugTime); ; {
		if a, err = h.p.Node.Find(guest); err != nil || len(a.Steps()) == 0 {
			return a, nil, err
		}
		stuck, why := 0, []string(nil)
		for _, p := range a.ProcessIDs() {
			asked := a
			asked.Spec = raftstate.Spec{Hosts: a.Spec.Hosts}
			switch there, err := h.room(ctx, p.Host, asked); {
			case err != nil:
				why = append(why, p.Host+" is not responding")
			case there.NoPlugs:
				return a, []string{"the guest's process on " + p.Host + " runs an earlier version, without hot plug: try `pollux guest renew " + textfmt.Shell(guest) + "`"}, nil
			case there.Plugging != nil && there.Plugging.Turn == a.Plugging.Turn:
				stuck, why = stuck+len(there.Plugging.Stuck), append(why, there.Plugging.Words()...)
			}
		}
		if stuck >= len(a.Steps()) || time.Now().After(end) || !throttle.Sleep(ctx, plugLook) {
			return a, why, nil
		}
	}
}

// plugging is what the guest's process on this host says of devices that come or go. none: it knows nothing of that.
func (h *Hosts) plugging(guest string) (told *ipc.Plugging, none bool) {
	for _, p := range h.p.Supervisors.Processes() {
		if _, s, said := p.Said(); p.Guest == guest && said {
			return s.Plugging, !p.Follows(ipc.OrderPlug)
		}
	}
	return nil, false
}
