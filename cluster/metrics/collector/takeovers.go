package collector

import (
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Takeovers are how long it took until guests ran on a host that they had moved to: from their old host's last sign of life after a loss,
// and from its word in a planned switchover.
type Takeovers struct{ Losses, Switchovers ipc.Histogram }

// takeovers counts those of this member's host.
type takeovers struct {
	Takeovers
	// known is how long the guest of each process took to run after its last takeover, in µs; 0: it has had none. That stays with a process
	// until the next one, whatever else it decides.
	known map[raftstate.ProcessID]float64
}

// take counts what is new to a daemon that runs for some time. What older processes tell first was counted by the one before it.
func (t *takeovers) take(host peers.HostInfo, runs time.Duration) {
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
		if last == before || !seen && p.AgeSeconds > runs.Seconds() {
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
