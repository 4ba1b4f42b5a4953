package uplink

import (
	"fmt"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
)

func FuzzDecodeFrame(f *testing.F) {
	f.Add(make([]byte, testFrameBytes), make([]byte, 40))
	f.Fuzz(func(t *testing.T, data, control []byte) {
		if tag, _, _ := decodeFrame(data, control); tag < 0 || tag > 0xfff {
			t.Errorf("tag %d", tag)
		}
	})
}

func TestPathsOfAFilteringBridge(t *testing.T) {
	b := Bridge{Link: &netlink.Bridge{VlanFiltering: new(true), VlanDefaultPVID: new(uint16(30))}, Ports: []Port{{Index: 2, Up: true}, {Index: 3, Up: true}}}
	links := []netlink.Link{&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 2}}, &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 3}}}
	trunk := []*nl.BridgeVlanInfo{{Vid: 20, Flags: nl.BRIDGE_VLAN_INFO_PVID | nl.BRIDGE_VLAN_INFO_UNTAGGED}, {Vid: 30}}
	for vlan, want := range map[int]string{0: "[{2 30}] [{2 30}]", 20: "[{2 0}] [{2 20} {2 0}]", 30: "[{2 30}] [{2 30}]", 40: "[] []"} {
		p := b.Path(links, map[int]State{2: Forwarding, 3: Blocking}, map[int32][]*nl.BridgeVlanInfo{2: trunk, 3: trunk}, vlan)
		if got := fmt.Sprint(p.Out, p.In); got != want {
			t.Errorf("VLAN %d: %s, want %s", vlan, got, want)
		}
	}
}
