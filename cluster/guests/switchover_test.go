package guests

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/peers"
)

// A memory copy may take any time (PegaProx issue 284), but a switchover that was given up must time out (Harvester issue 10698).
func TestAMemoryCopyDoesNotCountTowardsTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		status := &ipc.Status{Facts: []ipc.Fact{{Kind: ipc.FactSwitchover}}}
		c := NewControl(Deps{Reports: peers.NewReports(nil, peers.Deps{Name: "a", Own: func() peers.HostInfo {
			return peers.HostInfo{Processes: []peers.ProcessInfo{{Guest: "g", Status: status}}}
		}})})
		own, other, host := c.SwitchoverClock(t.Context(), "a", "g"), c.SwitchoverClock(t.Context(), "a", "h"), c.SwitchoverClock(t.Context(), "a", "")
		time.Sleep(time.Hour) // simulated
		if own() != 0 || host() != 0 || other() != time.Hour {
			t.Errorf("during the copy: %v, %v, %v", own(), host(), other())
		}
		status.Facts = nil
		time.Sleep(time.Minute) // simulated
		if own() != time.Minute {
			t.Errorf("after it was given up: %v", own())
		}
	})
}
