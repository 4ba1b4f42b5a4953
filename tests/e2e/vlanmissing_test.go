package e2e

import (
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// The switch port of the replica's host lacks the guest's VLAN. Only a failover takes the guest there, and it may leave again.
func TestMissingVLAN(t *testing.T) {
	if !session(t) {
		return
	}
	nft := func(rules string) {
		t.Helper()
		if out, err := exec.Command("nft", rules).CombinedOutput(); err != nil {
			t.Skipf("needs a kernel with nftables for bridges, and nft: %v %s", err, out)
		}
	}
	nft("add table bridge switch; add chain bridge switch ports { type filter hook forward priority 0; }")
	stage := newStageWith(t, demo.Options{NoGuest: true, Silence: 2 * time.Second})
	newAccessPort(t, 20)
	s, w := &sleeper{t: t, stage: stage, name: demo.GuestName}, stage.Node("w")
	s.must("", "create", "--hosts", "a,b", "--kernel", "builtin:ledger", "--memory", "32M", "--cpus", "1", "--disk", "size=16M",
		"--net", "bridge=lan,vlan=20", "--cmdline", "ip=10.77.0.10/24", "--start")
	first := s.protected()
	good, bad := first.Primary, first.Replica
	for _, way := range []string{"iifname", "oifname"} {
		nft("add rule bridge switch ports " + way + " " + bad + "-" + string(testbed.LAN) + " vlan id 20 drop")
	}
	outputContains := func(text string, args ...string) bool {
		out, err := w.Command(t.Context(), "", args...)
		return strings.Contains(out, text) || err != nil && strings.Contains(err.Error(), text)
	}
	lacks := bad + " lacks the network lan/20"
	s.await("a client's traffic showed which host lacks the VLAN", func(g *console.Guest) bool {
		if c, err := net.DialTimeout("tcp4", demo.GuestAddress, time.Second); err == nil {
			c.Close()
		}
		return g.State == health.Unprotected && strings.Contains(g.Detail, lacks) && outputContains(`"vlan-missing"`, "alarm", "list", "-o", "json")
	})
	s.refused(lacks, "switchover")
	if !outputContains(lacks, "host", "maintenance", "on", good) || !outputContains("may be unreachable there", "host", "show", good) {
		t.Error("maintenance or the shutdown forecast ignores the VLAN")
	}

	for _, p := range first.Processes {
		if p.Host == good {
			if err := stage.Node(good).Kill(t.Context(), p.PID); err != nil {
				t.Fatal(err)
			}
		}
	}
	s.await("the guest had failed over, and was reported as unreachable", func(g *console.Guest) bool {
		return g.Primary == bad && g.State == health.Protected && strings.Contains(g.Detail, "unreachable")
	})
	if _, err := w.Command(t.Context(), "", "status", "--check"); err == nil {
		t.Error("the check passes")
	}
	s.must("", "switchover")
	nft("delete table bridge switch")
	s.await("the alarm had cleared", func(g *console.Guest) bool {
		return g.Primary == good && g.State == health.Protected && !outputContains(lacks, "alarm", "list")
	})
}
