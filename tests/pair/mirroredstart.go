package pair

import (
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// seePair has a guest with two current copies start mirrored, on the host that ran it last.
func (h *host) seePair(v *reconcile.View, procs []*process) {
	a := v.Guest
	if !h.w.startsMirrored || a.Desired != raftstate.DesiredRunning || a.OtherDisk(h.name) == "" {
		return
	}
	v.Pair.Source, v.Pair.Target = a.CurrentDisk.Host, a.SecondDisk()
	for i, p := range procs {
		v.Processes[i].Pairs, v.Processes[i].UnchangedSince = true, p.store.UnchangedSince()
	}
	for _, p := range h.w.hosts[a.OtherDisk(h.name)].living() {
		if !p.used() {
			v.Pair.Remote.ProcessID, v.Pair.RemoteUnchangedSince = p.processID, p.store.UnchangedSince()
		}
	}
}
