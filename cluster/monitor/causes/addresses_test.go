package causes

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/picture"
)

func TestDuplicateIPAddresses(t *testing.T) {
	guest := func(name, address string, nic pact.NetSpec) picture.Guest {
		party := pact.Party{Host: "a", Incarnation: 1}
		return picture.Guest{
			Assignment: pact.Assignment{Guest: name, Mode: pact.Solo, Primary: party, Spec: pact.Spec{Nets: []pact.NetSpec{nic}}},
			Processes:  []picture.Process{{Host: "a", ProcessInfo: peers.ProcessInfo{Party: party, Status: &link.Status{Addresses: []link.Address{{Address: address}}}}}},
		}
	}
	found := duplicateAddresses(&picture.Picture{
		Hosts: map[string]peers.HostInfo{"a": {Bridges: map[string]string{"test": "lan"}}},
		Guests: []picture.Guest{
			guest("ehr", "10.0.0.5", pact.NetSpec{Bridge: "lan"}),
			guest("copy", "10.0.0.5", pact.NetSpec{Bridge: "test"}),
			guest("pulled", "10.0.0.5", pact.NetSpec{Bridge: "lan", Pulled: true}),
			guest("tagged", "10.0.0.5", pact.NetSpec{Bridge: "lan", VLAN: 20}),
			guest("lab", "10.0.0.5", pact.NetSpec{Bridge: "lab"}),
			guest("pacs", "10.0.0.6", pact.NetSpec{Bridge: "lan"}),
		},
	})
	if len(found) != 1 || found[0].Subject != "10.0.0.5" || !strings.Contains(found[0].Text, "the guests copy, ehr use") {
		t.Errorf("%+v", found)
	}
}
