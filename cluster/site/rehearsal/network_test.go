package rehearsal

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestPlanNetwork(t *testing.T) {
	var guests []Guest
	for i, line := range []string{"lan 10.0.0.5/24", "lan 10.0.0.1/24", "dmz 10.0.1.5/24", "dmz 10.0.0.7/24", "lan 10.0.0.5/24", "lab"} {
		bridge, address, probed := strings.Cut(line, " ")
		g := Guest{Name: fmt.Sprint("g", i), Spec: raftstate.Spec{Nets: []raftstate.NetSpec{{Bridge: bridge}}}}
		if probed {
			var err error
			if g.Setup, err = (drill.Request{Address: address, Probes: []string{"tcp:1"}}).For(g.Spec); err != nil {
				t.Fatal(err)
			}
		}
		guests = append(guests, g)
	}
	network, errs := planNetwork(guests)
	// The router avoids the address of g1.
	if fmt.Sprint(network.bridges) != "map[dmz:br1 lab:br2 lan:br0]" || fmt.Sprint(network.addresses) != "map[br0:[10.0.0.2/24] br1:[10.0.1.1/24]]" {
		t.Error(network.bridges, network.addresses)
	}
	for i, err := range errs {
		if (err != nil) != (i == 3 || i == 4) {
			t.Errorf("g%d: %v", i, err)
		}
	}
}
