package member

import (
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
)

// One cable joins the hosts. While one of them is off the cable has no carrier, and the system removes the other one's
// address. Guests still start there, status reports why they are not protected, and they are protected once both ends
// are up.
func TestAGuestStartsWhileTheOnlyCableIsDown(t *testing.T) {
	t.Parallel()
	if !uplinktest.Alone(t, 2*limit) {
		return
	}
	uplinktest.Must(t, netlink.LinkSetUp(uplinktest.Find(t, "lo")))
	cable := func(m *machine) {
		m.cfg.ReplicationAddress = map[string]string{"a": "10.78.2.1", "b": "10.78.2.2"}[m.cfg.Name]
		m.cfg.ReplicationAddresses = []string{m.cfg.ReplicationAddress}
		m.cfg.APIAddress = m.cfg.ReplicationAddress + ":7702" // on a network that is down, too
	}
	a := newMachine(t, "a")
	cable(a)
	if _, err := Init(a.cfg); err != nil {
		t.Fatal(err)
	}
	a.start()
	joinAs(t, a, "b", "host", cable)
	a.eventually("two members", func() bool {
		s, err := a.client.Status(t.Context())
		return err == nil && alive(s) == 2
	})
	if _, err := a.client.Create(t.Context(), console.CreateRequest{Name: "g", Spec: spec(), Start: true}); err != nil {
		t.Fatalf("the guest does not start: %v", err)
	}
	reportsReason := func(g *console.Guest, host, address string) bool {
		return strings.Contains(g.Detail, host+": no local interface has "+address)
	}
	g := a.sees("it runs alone, and both hosts report why", func(g *console.Guest) bool {
		return g.Mode == raftstate.Solo && reportsReason(g, "a", "10.78.2.1") && reportsReason(g, "b", "10.78.2.2")
	})
	t.Logf("%s: %s", g.State, g.Detail)
	for _, address := range []string{"10.78.2.1/24", "10.78.2.2/24"} {
		at, err := netlink.ParseAddr(address)
		uplinktest.Must(t, err)
		uplinktest.Must(t, netlink.AddrAdd(uplinktest.Find(t, "lo"), at))
	}
	a.sees("it is protected, and no problem is reported any more", func(g *console.Guest) bool {
		return g.Mode == raftstate.Protected && !reportsReason(g, "a", "10.78.2.1") && !reportsReason(g, "b", "10.78.2.2")
	})
}
