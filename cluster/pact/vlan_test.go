package pact

import "testing"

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
		change CardChange
		want   string
	}{
		{CardChange{VLAN: new(30)}, "lan/30"}, {CardChange{VLAN: new(0)}, "lan"}, {CardChange{Bridge: "dmz"}, "dmz/20"},
		{CardChange{VLAN: new(4095)}, ""}, {CardChange{VLAN: new(-1)}, ""},
	} {
		h := Hardware{Cards: []CardChange{c.change}}
		with, refused := a.With(h)
		if (refused != "") != (c.want == "") {
			t.Errorf("%q: refused with %q", c.want, refused)
		}
		if refused == "" && (with.Spec.Nets[0].Network() != c.want || !with.Waiting.IsZero() || !with.Spec.has(h) || a.Spec.has(h) || with.Spec.Unlike(a.Spec) != nil) {
			t.Errorf("%q: %+v", c.want, with)
		}
	}
}
