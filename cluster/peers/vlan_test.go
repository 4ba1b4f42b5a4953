package peers

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestAMissingVLANOutlastsADaemonRestart(t *testing.T) {
	a := raftstate.Assignment{Primary: raftstate.ProcessID{Host: "a"}, Spec: raftstate.Spec{Nets: []raftstate.NetSpec{{Bridge: "lan", VLAN: 20}}}}
	for r, want := range map[diagnosis.Reach]int{"": 0, diagnosis.Reachable: 0, diagnosis.MissingHere: 0, diagnosis.MissingThere: 1, diagnosis.Separated: 1} {
		primary := HostInfo{Name: "a", Networks: map[string]diagnosis.Network{"lan/20": {Peers: map[string]diagnosis.Reach{"b": r}}}}
		if got := (HostInfo{Name: "b"}).SeenFrom(primary, a).CutOff(a); len(got) != want {
			t.Errorf("the primary reports %q: %v", r, got)
		}
	}
}
