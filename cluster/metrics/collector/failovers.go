package collector

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Failovers holds histograms of the time until a moved guest ran: from the old host's last sign of life in a failover,
// and from its handover in a switchover.
type Failovers struct{ Losses, Switchovers ipc.Histogram }

// failoverCounter counts the failovers and switchovers to this member's host.
type failoverCounter struct {
	Failovers
	// known is each process's last activation time in µs, or 0 if it has had none. It persists until the next
	// activation, whatever else the process decides.
	known map[raftstate.ProcessID]float64
}

// update counts the new activations. uptime is this daemon's: the first report of an older process was already counted
// by the previous daemon.
func (t *failoverCounter) update(host peers.HostInfo, uptime time.Duration) {
	known := map[raftstate.ProcessID]float64{}
	for _, p := range host.Processes {
		before, seen := t.known[p.ProcessID]
		if seen {
			known[p.ProcessID] = before
		}
		if p.Status == nil {
			continue
		}
		last := p.Status.TimingsUs["activate"].Max
		if last == 0 {
			last = before
		}
		known[p.ProcessID] = last
		if last == before || !seen && p.AgeSeconds > uptime.Seconds() {
			continue
		}
		us := 0.0
		for _, phase := range []string{"detect", "decide", "activate"} {
			us += p.Status.TimingsUs[phase].Max
		}
		h := &t.Switchovers
		if p.Status.TimingsUs["detect"].Samples > 0 {
			h = &t.Losses
		}
		h.Add(time.Duration(us * float64(time.Microsecond)))
	}
	t.known = known
}
