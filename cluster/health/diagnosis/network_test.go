package diagnosis

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/fencing"
)

// A network is lost when nothing has left the host for a while, and works again when it has come back for good. A bridge that was never
// connected to anything is meant to be so.
func TestNetworks(t *testing.T) {
	n := NewNetworks(5 * time.Second)
	now := time.Hour
	lan, inside := NetworkSample{Bridge: "br0", HasUplink: true, Certain: true}, NetworkSample{Bridge: "br1", Certain: true, Reason: "the bridge has no uplink"}
	var back []string
	// poll polls once a second, and returns the states that were reported.
	poll := func(seconds int) (reported string) {
		for range seconds {
			now += time.Second
			changed, again := n.Update(now, map[string]NetworkSample{"lan": lan, "inside": inside})
			back = append(back, again...)
			for name, i := range changed {
				reported += name + " " + string(i.State) + " " + i.Reason
			}
		}
		return reported
	}
	expect := func(when string, reported, want string, state fencing.Standing) {
		t.Helper()
		if got := n.Info(now)["lan"].State; (reported == "") != (want == "") || !strings.HasPrefix(reported, want) || got != state {
			t.Errorf("%s: reported %q, expected %q; it is %q, expected %q", when, reported, want, got, state)
		}
	}
	silent := func() { lan.Reason, lan.Certain = "10.0.0.1 is not responding", false }
	answers := func() { lan.Reason, lan.Certain = "", true }

	expect("at first", poll(5), "", fencing.Works)
	if i := n.Info(now)["inside"]; i.State != fencing.Unknown {
		t.Errorf("a bridge that leads nowhere is %q", i.State)
	}
	silent()
	expect("two answers are missing", poll(2), "", fencing.Works)
	answers()
	expect("and come again", poll(1), "", fencing.Works)
	silent()
	expect("the router is silent", poll(3), "", fencing.Unsteady)
	expect("for good", poll(5), "lan lost 10.0.0.1 is not responding", fencing.Lost)
	answers()
	if len(back) != 0 {
		t.Errorf("back before it was away: %q", back)
	}
	expect("it answers", poll(10), "", fencing.Unsteady)
	if !slices.Equal(back, []string{"lan"}) { // guests announce themselves at once, and not when it has proved to be steady
		t.Errorf("back: %q", back)
	}
	expect("and goes on", poll(1), "lan works ", fencing.Works)
	lan.Warning = "IPv6 frames are dropped"
	if expect("IPv6 alone is filtered", poll(10), "", fencing.Works); n.Info(now)["lan"].Warning != lan.Warning {
		t.Errorf("%+v", n.Info(now)["lan"])
	}
	lan.Warning, lan.Reason = "", "no carrier on eth0"
	expect("the cable is pulled", poll(1), "", fencing.Unsteady)
	lan.HasUplink, lan.Reason = false, "the bridge has no uplink"
	expect("the NIC is gone", poll(5), "lan lost the bridge has no uplink", fencing.Lost)
	now += time.Hour
	if i := n.Info(now)["lan"]; i.State != fencing.Lost || i.ExpectsUplink {
		t.Errorf("nothing could be seen since then, and it is %+v", i)
	}

	n = NewNetworks(5 * time.Second) // the daemon started after the NIC had gone
	lan.ExpectsUplink = true
	expect("there is another sign that it leads out", poll(7), "lan lost the bridge has no uplink", fencing.Lost)
	inside.ExpectsUplink = true
	if reported := poll(7); reported != "inside lost the bridge has no uplink" {
		t.Errorf("reported %q", reported)
	}
	if is := n.Info(now); !is["inside"].ExpectsUplink || !is["lan"].ExpectsUplink {
		t.Errorf("a state that is only reported is a sign for others: %+v", is)
	}
	if changed, _ := n.Update(now, nil); len(changed) != 0 || len(n.Info(now)) != 0 {
		t.Errorf("no guest uses it any more: %v", n.Info(now))
	}
}

// A NIC's tap that is put back on its bridge is watched, and one that is removed repeatedly is reported.
func TestNICs(t *testing.T) {
	c := NewNICs(5 * time.Second)
	now := time.Hour
	poll := func(place TapPlace, reason string, passes bool) NIC {
		now += time.Second
		c.Update(now, map[string]NICSample{"px0": {Guest: "g", Network: "lan", Bridge: "br0", Place: place, Reason: reason, Transient: passes}})
		if all := c.Info(now)["g"]; len(all) > 0 {
			return all[0]
		}
		return NIC{}
	}
	if is := poll(OnBridge, "", false); is != (NIC{}) {
		t.Errorf("all is well: %+v", is)
	}
	if is := poll(OnBridge, "there is no bridge br0", false); is.Reason != "there is no bridge br0" || is.State != fencing.Unsteady {
		t.Errorf("without its bridge: %+v", is)
	}
	if is := poll(WaitingForUplink, "", false); is.Reason != "there is no bridge br0" {
		t.Errorf("the bridge is being made, and what was wrong is: %+v", is)
	}
	for range detachLimit {
		poll(OnNoBridge, "", false)
		if is := poll(OnBridge, "", false); is.Reason != "" {
			t.Errorf("it is back: %+v", is)
		}
	}
	if is := poll(OnBridge, "", false); !strings.Contains(is.Warning, "repeatedly removed") {
		t.Errorf("that happens all the time: %+v", is)
	}
	now += detachWindow
	if is := poll(OnAnotherBridge, "", false); !strings.Contains(is.Warning, "bridge br0; if that is unintended, run `ip link set px0 master br0`") {
		t.Errorf("moved to another bridge: %+v", is)
	}
	poll(OnBridge, "the bridge waits", true)
	now += time.Minute
	if is := poll(OnBridge, "the bridge waits", true); is.State != fencing.Unsteady {
		t.Errorf("that passes by itself: %+v", is)
	}
	if is := poll(OnBridge, "the tap is gone", false); is.State != fencing.Lost {
		t.Errorf("that does not: %+v", is)
	}
	c.Update(now, nil)
	if all := c.Info(now); len(all) != 0 {
		t.Errorf("a guest that is gone has NICs: %+v", all)
	}
}
