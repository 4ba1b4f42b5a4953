package sensors

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/fencing/uplink"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
)

// What comes of frames that went the way of guests' frames.
func TestTrials(t *testing.T) {
	router := netip.MustParseAddr("10.0.0.1")
	for name, c := range map[string]struct {
		trial   probeResult
		reason  string // a part of it
		warning string
	}{
		"no target was probed":         {probeResult{}, "", ""},
		"an answer":                    {probeResult{target: router, answers: true}, "", ""},
		"no answer":                    {probeResult{target: router}, "10.0.0.1 is not responding", ""},
		"the question failed":          {probeResult{target: router, err: errors.New("no buffers")}, "no buffers", ""},
		"only the host gets an answer": {probeResult{target: router, hostOnly: true}, "10.0.0.1 responds to the host but not to its guests", ""},
		"IPv6 is filtered":             {probeResult{target: router, answers: true, dropped: []uplink.Traffic{uplink.IPv6}, filter: "a filter"}, "", "a filter"},
		"IPv6, and no answer":          {probeResult{target: router, dropped: []uplink.Traffic{uplink.IPv6}, filter: "a filter"}, "is not responding", "a filter"},
		"IPv4 is filtered, and so":     {probeResult{target: router, dropped: []uplink.Traffic{uplink.IPv4, uplink.IPv6}, filter: "a filter"}, "a filter", ""},
	} {
		s := diagnosis.NetworkSample{HasUplink: true, Certain: true}
		c.trial.addTo(&s)
		if s.Reason == "" != (c.reason == "") || !strings.Contains(s.Reason, c.reason) || s.Warning != c.warning || s.Certain != (c.reason == "") {
			t.Errorf("%s: %+v", name, s)
		}
	}
}

// A bridge that leads out of the host has a port owned by Pollux. The port never limits the bridge's MTU, is recreated
// if it is removed, and goes away with the cable.
func TestAPortForTrials(t *testing.T) {
	if !uplinktest.Alone(t, 2*time.Minute) {
		return
	}
	uplinktest.Bridge(t, "br0")
	uplinktest.Bridge(t, "br1")
	uplinktest.Cable(t, "br0", "eth0", "switch", cableMAC)
	uplinktest.Must(t, netlink.LinkSetMTU(uplinktest.Find(t, "switch"), 9000))
	uplinktest.Must(t, netlink.LinkSetMTU(uplinktest.Find(t, "eth0"), 9000))
	cfg := hostConfig()
	cfg.Bridges = map[string]string{"lan": "br0", "inside": "br1"}
	w, now := newNetworks(cfg), time.Hour
	w.bridges.clock = func() time.Duration { return now }
	defer w.Close()
	poll := func(elsewhere map[string]string) map[string]diagnosis.Network {
		t.Helper()
		now += time.Second
		links, err := uplink.Links()
		uplinktest.Must(t, err)
		states, err := uplink.States()
		uplinktest.Must(t, err)
		_, _, err = w.bridges.poll(links, states, []string{"lan", "inside"}, elsewhere)
		uplinktest.Must(t, err)
		return w.bridges.info()
	}
	ports := func() (all []netlink.Link) {
		t.Helper()
		links, err := uplink.Links()
		uplinktest.Must(t, err)
		for _, l := range links {
			if strings.HasPrefix(l.Attrs().Name, uplink.ProbePrefix) {
				all = append(all, l)
			}
		}
		return all
	}
	for range 2 {
		if is := poll(nil); is["lan"].State != fencing.Works || is["inside"].State != fencing.Unknown {
			t.Errorf("at first: %+v", is)
		}
	}
	is := ports()
	if len(is) != 1 || is[0].Attrs().MTU != 9000 || uplinktest.Find(t, "br0").Attrs().MTU != 9000 {
		t.Fatalf("the ports are %+v", is)
	}
	uplinktest.Must(t, netlink.LinkSetNoMaster(is[0]))
	poll(nil)
	if again := ports(); len(again) != 1 || again[0].Attrs().MasterIndex != uplinktest.Find(t, "br0").Attrs().Index {
		t.Errorf("a port that was taken off the bridge is not recreated: %+v", again)
	}
	uplinktest.Must(t, netlink.LinkSetNoMaster(uplinktest.Find(t, "eth0")))
	poll(nil)
	if left := ports(); len(left) != 0 {
		t.Errorf("a port is still on a bridge that leads nowhere: %+v", left)
	}
	now += time.Hour
	if is := poll(map[string]string{"inside": "b"}); is["lan"].State != fencing.Lost || !strings.HasPrefix(is["lan"].Reason, uplink.NoUplink) {
		t.Errorf("the cable is gone: %+v", is)
	}
	now += time.Minute
	const want = uplink.NoUplink + "; one is expected, since this network has one on b: was its NIC renamed?"
	if is := poll(map[string]string{"inside": "b"})["inside"]; is.State != fencing.Lost || !is.ExpectsUplink || is.Reason != want {
		t.Errorf("another host has a cable for it: %+v", is)
	}
	cfg.Network.Probe = map[string]netip.Addr{"lan": netip.MustParseAddr("10.0.0.1")}
	if is := poll(nil)["lan"]; !strings.Contains(is.Reason, "one is expected, since 10.0.0.1 should be reachable") {
		t.Errorf("an answer is expected behind it: %+v", is)
	}
}
