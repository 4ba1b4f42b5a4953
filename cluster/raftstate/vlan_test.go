package raftstate

import (
	"slices"
	"testing"
)

func TestMoveTo(t *testing.T) {
	for network, want := range map[string]string{
		"dmz": "dmz/7", "dmz/20": "dmz/20", "dmz/4094": "dmz/4094", "dmz/none": "dmz", "dmz/0": "dmz", "eth0.20": "eth0.20/7",
		"dmz/4095": "", "dmz/-1": "", "dmz/+1": "", "dmz/": "", "/20": "", "dmz/20/30": "", "dmz/0x14": "",
	} {
		n := NetSpec{Bridge: "lan", VLAN: 7}
		if err := n.MoveTo(network); (err != nil) != (want == "") || err == nil && n.Network() != want {
			t.Errorf("%q: %q, %v; want %q", network, n.Network(), err, want)
		}
	}
	n := NetSpec{Bridge: "lan", VLAN: 7}
	if err := n.MoveToMapped("br7"); err != nil || n.Network() != "br7" {
		t.Errorf("a bridge for the VLAN: %q, %v", n.Network(), err)
	}
}

func TestVLANChangesAtOnce(t *testing.T) {
	a := Assignment{Mode: Protected, Desired: DesiredRunning, Spec: Spec{Hosts: []string{"a"}, Nets: []NetSpec{{MAC: "52:54:00:00:00:01", Bridge: "lan", VLAN: 20}}}}
	for _, c := range []struct {
		change NICConnectionChange
		want   string
	}{
		{NICConnectionChange{VLAN: new(30)}, "lan/30"}, {NICConnectionChange{VLAN: new(0)}, "lan"}, {NICConnectionChange{Bridge: "dmz"}, "dmz/20"},
		{NICConnectionChange{VLAN: new(4095)}, ""}, {NICConnectionChange{VLAN: new(-1)}, ""},
	} {
		h := Hardware{Cards: []NICConnectionChange{c.change}}
		with, refused := a.With(h)
		if (refused != "") != (c.want == "") {
			t.Errorf("%q: refused with %q", c.want, refused)
		}
		if refused == "" && (with.Spec.Nets[0].Network() != c.want || !with.Waiting.IsZero() || !with.Spec.reflects(h) || a.Spec.reflects(h) || with.Spec.HardwareDifferences(a.Spec) != nil) {
			t.Errorf("%q: %+v", c.want, with)
		}
	}
}

func TestOnlyRequestsForATrunkMakeOne(t *testing.T) {
	asked := Spec{Nets: []NetSpec{{}, {VLAN: 20, Untagged: true}, {VLAN: Trunk, Untagged: true}}}
	want := []int{UntaggedOnly, 20, 0}
	if got := asked.StoredVLANs().VLANs(); !slices.Equal(got, want) {
		t.Errorf("a new guest has the filters %v", got)
	}
	if got := (Spec{Nets: Hardware{AddCards: asked.Nets}.StoredVLANs().AddCards}).VLANs(); !slices.Equal(got, want) {
		t.Errorf("added NICs have the filters %v", got)
	}
	for i, n := range asked.Nets {
		for _, before := range []NetSpec{{}, {Untagged: true}, {VLAN: 7}} {
			s := Spec{Nets: []NetSpec{before}}
			s.changeNICConnections(Hardware{Cards: []NICConnectionChange{{VLAN: &n.VLAN}, {Bridge: "dmz", Untagged: true}}}.StoredVLANs().Cards)
			if got := s.Nets[0].Filter(); got != want[i] {
				t.Errorf("%+v with VLAN %d has the filter %d", before, n.VLAN, got)
			}
		}
	}
}

// A NIC of 0.5.0 stays a trunk in a restore or site failover, and no other becomes one unless that is asked for.
func TestMappingKeepsTrunks(t *testing.T) {
	for _, c := range []struct {
		nic     NetSpec
		network string
		want    int
	}{
		{NetSpec{}, "br0", 0}, {NetSpec{}, "br0/none", UntaggedOnly}, {NetSpec{VLAN: 7}, "br7", UntaggedOnly},
		{NetSpec{Untagged: true}, "br0", UntaggedOnly}, {NetSpec{Untagged: true}, "br0/trunk", 0}, {NetSpec{Untagged: true}, "br0/9", 9},
	} {
		if n := c.nic; n.MoveToMapped(c.network) != nil || n.Filter() != c.want {
			t.Errorf("%+v mapped to %s: %+v", c.nic, c.network, n)
		}
	}
}
