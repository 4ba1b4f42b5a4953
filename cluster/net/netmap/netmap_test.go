package netmap

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestNetworksAreComparedByDeviceAndVLAN(t *testing.T) {
	hosts := Bridges{{"lan": "br0", "test": "br1", "dmz": "br2"}, {"lan": "br0", "test": "br0", "dmz": "br2"}}
	nic := func(network string) (n raftstate.NetSpec) {
		if err := n.MoveTo(network); err != nil {
			t.Fatal(err)
		}
		return n
	}
	for _, c := range []struct {
		a, b                  string
		bridge, vlan, overlap bool
	}{
		{"lan/none", "lan/none", true, true, true},
		{"lan/none", "br0/none", true, true, true},
		{"lan/20", "test/20", true, true, true}, // on one host
		{"lan/20", "test/30", true, false, false},
		{"lan/20", "lan/none", true, false, false},
		{"lan/20", "br0/trunk", true, false, true},
		{"lan/trunk", "dmz/trunk", false, false, false},
	} {
		a, b := nic(c.a), nic(c.b)
		for range 2 {
			if hosts.SameBridge(a, b) != c.bridge || hosts.SameVLAN(a, b) != c.vlan || hosts.Overlap(a, b) != c.overlap {
				t.Errorf("%+v: bridge %v, VLAN %v, overlap %v", c, hosts.SameBridge(a, b), hosts.SameVLAN(a, b), hosts.Overlap(a, b))
			}
			a, b = b, a
		}
	}
}
