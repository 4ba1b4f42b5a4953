package alarmrules

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestDuplicateIPAddresses(t *testing.T) {
	guest := func(name, address string, nic raftstate.NetSpec) clusterview.Guest {
		processID := raftstate.ProcessID{Host: "a", Incarnation: 1}
		return clusterview.Guest{
			Assignment: raftstate.Assignment{Guest: name, Mode: raftstate.Solo, Primary: processID, Spec: raftstate.Spec{Nets: []raftstate.NetSpec{nic}}},
			Processes:  []clusterview.Process{{Host: "a", ProcessInfo: peers.ProcessInfo{ProcessID: processID, Status: &ipc.Status{Addresses: []ipc.Address{{Address: address}}}}}},
		}
	}
	found := duplicateAddresses(&clusterview.ClusterView{
		Hosts: map[string]peers.HostInfo{"a": {Bridges: map[string]string{"test": "lan"}}},
		Guests: []clusterview.Guest{
			guest("ehr", "10.0.0.5", raftstate.NetSpec{Bridge: "lan"}),
			guest("copy", "10.0.0.5", raftstate.NetSpec{Bridge: "test"}),
			guest("pulled", "10.0.0.5", raftstate.NetSpec{Bridge: "lan", Pulled: true}),
			guest("tagged", "10.0.0.5", raftstate.NetSpec{Bridge: "lan", VLAN: 20}),
			guest("lab", "10.0.0.5", raftstate.NetSpec{Bridge: "lab"}),
			guest("pacs", "10.0.0.6", raftstate.NetSpec{Bridge: "lan"}),
		},
	})
	if len(found) != 1 || found[0].Subject != "10.0.0.5" || !strings.Contains(found[0].Text, "the guests copy, ehr use") {
		t.Errorf("%+v", found)
	}
}
