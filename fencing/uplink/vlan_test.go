package uplink

import (
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
)

func TestVLANsOfABridge(t *testing.T) {
	attrs := func(name string, index, master, parent int) netlink.LinkAttrs {
		return netlink.LinkAttrs{Name: name, Index: index, MasterIndex: master, ParentIndex: parent, NetNsID: -1}
	}
	links := []netlink.Link{
		&netlink.Bridge{LinkAttrs: attrs("lan", 1, 0, 0)}, &netlink.Device{LinkAttrs: attrs("eth0", 2, 1, 0)},
		&netlink.Bridge{LinkAttrs: attrs("lab", 3, 0, 0)}, &netlink.Vlan{LinkAttrs: attrs("eth0.30", 4, 3, 2), VlanId: 30},
		&netlink.Bridge{LinkAttrs: attrs("aware", 5, 0, 0), VlanFiltering: new(true)}, &netlink.Device{LinkAttrs: attrs("eth1", 6, 5, 0)},
	}
	for bridge, want := range map[string]int{"lan": 0, "lab": 30, "missing": 0} {
		if got := Find(links, bridge).VLANDevice(links); got != want {
			t.Errorf("%s is a bridge of VLAN %d, want %d", bridge, got, want)
		}
	}
	members := map[int32][]*nl.BridgeVlanInfo{6: {{Vid: 1}, {Vid: 20}}}
	for _, c := range []struct {
		bridge string
		vlan   int
		want   string
	}{{"lan", 20, ""}, {"lan", 30, "eth0.30 takes the frames"}, {"aware", 20, ""}, {"aware", 30, "bridge vlan add dev eth1 vid 30"}} {
		if got := Find(links, c.bridge).BlocksVLAN(links, members, c.vlan); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s/%d: %q, want %q", c.bridge, c.vlan, got, c.want)
		}
	}
}
