package member

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/fencing/edac"
	"github.com/pollux-ha/pollux/fencing/uplink"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
)

// why returns the reasons in m's event log for which a guest was switched over to a host.
func (m *machine) why(to string) string {
	events, err := m.client.Events(m.t.Context(), 1000, "g")
	if err != nil {
		return err.Error()
	}
	s := ""
	for _, e := range events {
		if e.Kind == "fault" && e.Detail["to"] == to {
			s += e.Detail["reason"].(string) + "\n"
		}
	}
	return s
}

func (m *machine) alarms() string {
	s, err := m.client.Status(m.t.Context())
	if err != nil {
		return err.Error()
	}
	return strings.Join(s.Alarms, "\n")
}

func TestAGuestLeavesALostNetwork(t *testing.T) {
	t.Parallel()
	if !uplinktest.Alone(t, 2*limit) {
		return
	}
	must := func(err error) { t.Helper(); uplinktest.Must(t, err) }
	find := func(name string) netlink.Link { t.Helper(); return uplinktest.Find(t, name) }
	must(netlink.LinkSetUp(find("lo")))
	// The router's address is there for who comes through the switch, and not for a cable that lies beside it.
	must(os.WriteFile("/proc/sys/net/ipv4/conf/all/arp_ignore", []byte("1"), 0))
	uplinktest.Bridge(t, "switch")
	router, err := netlink.ParseAddr("10.9.0.1/24")
	must(err)
	must(netlink.AddrAdd(find("switch"), router))
	for i, host := range []string{"a", "b"} { // each has a bridge, with a cable into the switch
		uplinktest.Bridge(t, "br-"+host)
		uplinktest.Cable(t, "br-"+host, "eth-"+host, "port-"+host, fmt.Sprintf("02:00:00:00:00:%02x", i+1))
		must(netlink.LinkSetMaster(find("port-"+host), find("switch")))
	}

	a, b, _ := trio(t)
	for _, m := range []*machine{a, b} {
		m.stop()
		m.cfg.Bridges = map[string]string{"lan": "br-" + m.cfg.Name}
		m.cfg.Network = config.Network{Patience: config.DefaultNetworkTimeout / 5, Probe: map[string]netip.Addr{"lan": netip.MustParseAddr("10.9.0.1")}}
		m.start()
		m.catchesUp()
	}
	s := spec()
	s.Nets = []raftstate.NetSpec{{MAC: "52:54:00:00:00:01", Bridge: "lan"}}
	if _, err := a.client.Create(t.Context(), console.CreateRequest{Name: "g", Spec: s, Start: true}); err != nil {
		t.Fatal(err)
	}
	g := b.sees("protected", protectedBy("a", "b"))
	// A switch on the path fails: a's cable keeps its carrier, but nothing answers.
	must(netlink.LinkSetNoMaster(find("port-a")))
	is := b.sees("the roles are exchanged, and a is no host to come back to", func(g *console.Guest) bool {
		return g.Primary == "b" && g.Replica == "a" && g.State == health.Unprotected && reason(g, health.NetworkLost, "a")
	})
	if is.Assignment.Replica != g.Assignment.Primary || is.Term != g.Term+1 {
		t.Errorf("that was no switchover: from %+v to %+v", g.Assignment, is.Assignment)
	}
	if why := a.why("b"); !strings.Contains(why, "lan is down here (br-a: 10.9.0.1 is not responding)") {
		t.Errorf("the event log has %q", why)
	}
	b.eventually("it is an alarm", func() bool { return strings.Contains(b.alarms(), "a has lost the network lan") })
	// Neither host has it now.
	must(netlink.LinkSetDown(find("port-b")))
	a.eventually("another alarm", func() bool {
		return strings.Contains(a.alarms(), "b has lost the network lan of its guests (br-b: no carrier on eth-b)")
	})
	if why := b.why("a"); why != "" {
		t.Errorf("it is to leave b for a: %s", why)
	}

	// The networking of the host is restarted, which makes its bridge anew and knows nothing of guests' taps.
	links, err := netlink.LinkList()
	must(err)
	i := slices.IndexFunc(links, func(l netlink.Link) bool {
		return strings.HasPrefix(l.Attrs().Name, "px") && !strings.HasPrefix(l.Attrs().Name, uplink.ProbePrefix)
	})
	tap := links[i].Attrs()
	bridge, err := netlink.LinkByIndex(tap.MasterIndex)
	must(err)
	must(netlink.LinkDel(bridge))
	name := bridge.Attrs().Name
	uplinktest.Bridge(t, name)
	must(netlink.LinkSetMaster(find("eth"+strings.TrimPrefix(name, "br")), find(name)))
	b.eventually("the guest's tap is back", func() bool { return find(tap.Name).Attrs().MasterIndex != 0 }) // by either host: it has one name on both
}

func TestAGuestLeavesFailingMemory(t *testing.T) {
	t.Parallel()
	a, b, _ := trio(t)
	ctx := t.Context()
	counter := func(m *machine, n int) {
		t.Helper()
		dir := filepath.Join(m.cfg.SysDir, edac.Path, "mc0")
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, "ce_count")
		if err := os.WriteFile(path+".new", []byte(strconv.Itoa(n)+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(path+".new", path); err != nil {
			t.Fatal(err)
		}
	}
	a.stop()
	a.cfg.SysDir = t.TempDir()
	a.cfg.Shutdown = config.Shutdown{Guests: config.ShutdownSwitchover, Within: config.Duration(limit)}
	counter(a, 1000) // from before the daemon's start
	a.start()
	a.catchesUp()
	if _, err := a.client.Create(ctx, console.CreateRequest{Name: "g", Spec: spec(), Start: true}); err != nil {
		t.Fatal(err)
	}
	a.sees("protected", protectedBy("a", "b"))
	if why := a.alarms(); strings.Contains(why, "quarantined") {
		t.Errorf("errors of the past count: %s", why)
	}
	counter(a, 1000+config.DefaultCorrectableErrors)
	b.sees("b has it, and a is still its replica", protectedBy("b", "a"))
	if why := a.why("b"); !strings.Contains(why, "memory module mc0 has had 24 corrected errors") {
		t.Errorf("the event log has %q", why)
	}
	b.eventually("an alarm", func() bool { return strings.Contains(b.alarms(), "a is quarantined: memory module mc0") })
	if _, err := b.client.Switchover(ctx, "g", console.SwitchoverRequest{}); !isCode(err, console.CodeRefused) || !strings.Contains(err.Error(), "member reset a") {
		t.Errorf("back to it: %v", err)
	}

	// An external monitor reports that b's memory is failing as well: there is no better host now.
	r := console.MemoryErrorsRequest{Module: "DIMM B7", Uncorrected: 1, Operator: "bmc"}
	if err := b.client.ReportMemoryErrors(ctx, console.MemoryErrorsRequest{Module: "DIMM B7"}); !isCode(err, console.CodeRefused) {
		t.Errorf("no errors: %v", err)
	}
	if err := b.client.ReportMemoryErrors(ctx, r); err != nil {
		t.Fatal(err)
	}
	b.eventually("two alarms", func() bool { return strings.Count(b.alarms(), "is quarantined: memory module") == 2 })
	if why := b.why("a"); why != "" {
		t.Errorf("it is to leave b for a: %s", why)
	}
	if _, err := b.client.ResetMember(ctx, "a", console.ResetMemberRequest{Operator: "op"}); err != nil { // with a new module
		t.Fatal(err)
	}
	b.sees("a has it again", protectedBy("a", "b"))
	a.sees("a knows", protectedBy("a", "b")) // else it ends without a guest to give away
	if why := b.why("a"); !strings.Contains(why, "DIMM B7 (reported)") {
		t.Errorf("the event log has %q", why)
	}
	a.stop() // what may fail is better than what ends
	b.sees("b gets it nevertheless, by a switchover", func(g *console.Guest) bool {
		return g.Primary == "b" && g.Mode == raftstate.Protected && g.Assignment.Replica.Host == "a"
	})
}
