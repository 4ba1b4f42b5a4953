package paircheck

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/console"
)

func TestPorts(t *testing.T) {
	expect(t, "a cut link", evaluatePorts(&console.LinkGauge{Problem: "nothing arrives", Ports: []hostinfo.PortTest{{Blocked: []int{2000}}}}))
	for _, c := range []struct {
		name    string
		ports   []hostinfo.PortTest
		carries bool
		want    []answer
	}{
		{"open", []hostinfo.PortTest{{Host: "b", Range: "2000-2999", Tried: []int{2001, 2999}}}, true, nil},
		{"partly open", []hostinfo.PortTest{{Host: "b", Range: "2000-2999", Blocked: []int{2999}}}, false, []answer{{"failed pair.link.ports", "2000-2999 in the firewall of b"}}},
		{"full", []hostinfo.PortTest{{Host: "b", Problem: "no free port"}}, false, []answer{{"failed pair.link.ports", "widen replication_ports"}}},
		{"an earlier version", nil, true, []answer{{"skipped pair.link.ports", "earlier version"}}},
	} {
		g := console.LinkGauge{Ports: c.ports}
		expect(t, c.name, evaluatePorts(&g), c.want...)
		if carriesCheckpoints(g) != c.carries {
			t.Errorf("%s: the link carries checkpoints: %v", c.name, !c.carries)
		}
	}
}
