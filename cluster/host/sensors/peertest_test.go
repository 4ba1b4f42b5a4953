package sensors

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/fencing/uplink"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
)

// Two hosts on one cable test 500 VLANs. The frames of two of them arrive, but with the wrong tag or token.
func TestPeerTest(t *testing.T) {
	if !uplinktest.Alone(t, 2*time.Minute) {
		return
	}
	uplinktest.Bridge(t, "br0")
	uplinktest.Cable(t, "br0", "a", "b", cableMAC)
	const vlans, retagged, forged = 500, "lan/20", "lan/30"
	now, hosts, other := time.Hour, map[string]*PeerTest{}, map[string]string{"a": "b", "b": "a"}
	for name, peer := range other {
		port, networks := uplinktest.Find(t, name).Attrs(), map[string]testedNetwork{}
		for vlan := range vlans {
			lanes := []uplink.Lane{{Port: port.Index, Tag: vlan}}
			networks[fmt.Sprint("lan/", vlan)] = testedNetwork{path: uplink.Path{MAC: port.HardwareAddr, Out: lanes, In: lanes}, peers: []string{peer}}
		}
		hosts[name] = newPeerTest()
		hosts[name].clock = func() time.Duration { return now }
		hosts[name].networks.Store(&networks)
		defer hosts[name].Close()
	}
	(*hosts["b"].networks.Load())[retagged].path.Out[0].Tag = 0 // it is the native VLAN of b's switch port
	for end, right := time.Now().Add(time.Minute), 0; right < 2*vlans; {
		if right = 0; time.Now().After(end) {
			t.Fatalf("timed out: %v", hosts["a"].Results())
		}
		for name, host := range hosts {
			uplinktest.Must(t, host.Round(t.Context(), func(_ context.Context, peer string, q FrameRequest) (FrameReply, error) {
				wanted := q[forged]
				defer func() { q[forged] = wanted }()
				q[forged] = WantedFrame{wanted.To, wanted.Token + 1}
				return hosts[peer].Answer(name, q)
			}, func() { now += 2 * time.Second }))
			for network, results := range host.Results() {
				if r := results[other[name]]; r != "" && r.Fails() == (network == retagged || network == forged) {
					right++
				}
			}
		}
	}
	if _, err := hosts["a"].Answer("b", FrameRequest{forged: {To: net.HardwareAddr{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}}}); err == nil {
		t.Error("a peer can ask for a broadcast")
	}
}

func TestPeersTakeTurns(t *testing.T) {
	var n testedNetwork
	for i := range 3*peersPerRound - 1 {
		n.peers = append(n.peers, fmt.Sprint("host", i))
	}
	test, asked := newPeerTest(), map[string]bool{}
	for range 3 {
		for _, e := range test.plan(map[string]testedNetwork{"lan": n}) {
			asked[e.peer] = true
		}
	}
	if len(asked) != len(n.peers) {
		t.Errorf("%d of %d peers were asked", len(asked), len(n.peers))
	}
}

func TestOnlyAConfirmedFrameIsLost(t *testing.T) {
	path, sent := uplink.Path{In: []uplink.Lane{{Port: 2}}}, exchange{reply: FrameReply{"lan": {}}}
	for _, c := range []struct {
		exchange
		complete bool
		want     diagnosis.Outcome
	}{
		{sent, true, diagnosis.FrameLost},
		{sent, false, diagnosis.Inconclusive},
		{exchange{}, true, diagnosis.NotSent},
		{exchange{err: errors.New("no such call")}, true, diagnosis.Inconclusive},
	} {
		if got := c.outcome("lan", path, nil, map[int]bool{2: c.complete}); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}
