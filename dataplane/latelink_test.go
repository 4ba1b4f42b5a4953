package dataplane

import (
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
	"github.com/pollux-ha/pollux/internal/portrange"
	"github.com/pollux-ha/pollux/lockstep"
)

// The only link has no address: its cable has no other end. The process starts, and takes streams once the address is there.
func TestTheOnlyLinkComesLater(t *testing.T) {
	if !uplinktest.Alone(t, time.Minute) {
		return
	}
	uplinktest.Must(t, netlink.LinkSetUp(uplinktest.Find(t, "lo")))
	_, id := founded(t)
	called := make(keeping, 1)
	s, err := listenStreams("192.0.2.77:0", nil, portrange.Range{}, id, called, new(linkSockets), zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	s.run()
	defer s.close()
	p := &process{identity: id, streams: s}
	peerRoute := lockstep.Route{ProcessID: raftstate.ProcessID{Host: "a"}, Address: p.streamAddress()}
	if _, err := p.dial(t.Context(), peerRoute); err == nil {
		t.Fatal("a connection to an unassigned address")
	}
	address, err := netlink.ParseAddr("192.0.2.77/24")
	uplinktest.Must(t, err)
	uplinktest.Must(t, netlink.AddrAdd(uplinktest.Find(t, "lo"), address))
	c, err := p.dial(t.Context(), peerRoute)
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
	(<-called).Close()
}
