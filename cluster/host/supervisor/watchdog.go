package supervisor

import (
	"github.com/pollux-ha/pollux/cluster/ipc"
)

// feedWatchdog notifies the watchdog that the supervisor's loop has completed a pass. A guest needs the watchdog while
// its peer relies on a silent primary being dead. That includes a guest that has failed over while its process here has
// not stopped. No host is reset for a trial, an injected hang or a slow exit.
func (k *Supervisor) feedWatchdog() {
	if k.host.Watchdog == nil || k.host.node.Load() == nil { // before Start it is unknown which guests need it
		return
	}
	a, exists := k.host.guest(k.Guest)
	if a.IsTrial() || k.last.IsTrial() {
		return
	}
	needed, signOfLife := false, any(nil)
	for _, p := range k.Processes() {
		_, s, reported := p.LastReport()
		acts := reported && s.Role == ipc.RolePrimary || exists && a.Runs() && a.Primary == p.ProcessID
		if acts && (!exists || len(a.Spec.Hosts) > 1) && !p.Stopped() {
			needed, signOfLife = true, p.SignOfLife()
		}
	}
	k.host.Watchdog.Turn(k.Guest, needed, signOfLife)
}

// releaseWatchdog notifies the watchdog that the supervisor has exited.
func (k *Supervisor) releaseWatchdog() { k.host.Watchdog.Turn(k.Guest, false, nil) }
