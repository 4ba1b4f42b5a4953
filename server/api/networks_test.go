package api

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
)

func TestNetworks(t *testing.T) {
	with := func(peer string, r diagnosis.Reach) diagnosis.Network {
		return diagnosis.Network{State: fencing.Works, Peers: map[string]diagnosis.Reach{peer: r}}
	}
	spec := raftstate.Spec{Hosts: []string{"b", "a", "silent"}, Nets: []raftstate.NetSpec{{Bridge: "lan", VLAN: 100}, {Bridge: "lan", VLAN: 20}, {Bridge: "dmz"}, {Bridge: "dmz"}}}
	var got []string
	for _, n := range networksOf(&clusterview.ClusterView{
		Guests: []clusterview.Guest{{Assignment: raftstate.Assignment{Guest: "g", Spec: spec}}},
		Hosts: map[string]peers.HostInfo{
			"a": {Networks: map[string]diagnosis.Network{"lan/20": with("b", diagnosis.Reachable), "lan/100": with("b", diagnosis.MissingThere), "dmz": {State: fencing.Lost}}},
			"b": {Networks: map[string]diagnosis.Network{"lan/20": with("a", diagnosis.Reachable), "dmz": {State: fencing.Works}}},
		},
	}) {
		got = append(got, fmt.Sprintf("%s %s %s %s %s", n.Name, n.Guests, n.Hosts[0].State, n.Hosts[1].State, n.Hosts[2].State))
	}
	if want := []string{"dmz [g] failing unverified unverified", "lan/20 [g] reachable reachable unverified", "lan/100 [g] reachable failing unverified"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
