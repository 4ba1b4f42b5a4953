package supervisor

import (
	"github.com/pollux-ha/pollux/cluster/ipc"
)

// turned tells the watchdog that the supervisor's loop has completed a turn. A guest needs the watchdog while its peer relies on a silent primary being
// gone. That includes a guest that was taken over and whose process here has not stopped. No host is reset for a trial, nor for a process that hangs
// by an operator's order.
func (k *Supervisor) turned() {
	if k.host.Watchdog == nil || k.host.node.Load() == nil { // until then it is not known which guests need it
		return
	}
	a, exists := k.host.guest(k.Guest)
	if a.IsTrial() || k.last.IsTrial() {
		return
	}
	duty, word := false, any(nil)
	for _, p := range k.Processes() {
		_, s, told := p.Said()
		acts := told && s.Role == ipc.RolePrimary || exists && a.Runs() && a.Primary == p.ProcessID
		if acts && (!exists || len(a.Spec.Hosts) > 1) {
			duty, word = true, p.SignOfLife()
		}
	}
	k.host.Watchdog.Turn(k.Guest, duty, word)
}

// off tells the watchdog that the supervisor has ended.
func (k *Supervisor) off() { k.host.Watchdog.Turn(k.Guest, false, nil) }
