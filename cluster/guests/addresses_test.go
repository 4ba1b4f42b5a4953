package guests

import (
	"errors"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/net/netmap"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

func TestAddressesAreUsedOnce(t *testing.T) {
	nic := func(mac, bridge string) []raftstate.NetSpec {
		return []raftstate.NetSpec{{MAC: "52:54:00:00:00:09", Bridge: "lan"}, {MAC: mac, Bridge: bridge}}
	}
	there := []raftstate.Assignment{{Guest: "records", Spec: raftstate.Spec{Nets: []raftstate.NetSpec{{MAC: "52:54:00:aa:bb:01", Bridge: "lan"}}}}}
	for name, c := range map[string]struct {
		guest string
		nets  []raftstate.NetSpec
		free  bool
	}{
		"another address":   {"copy", nic("52:54:00:aa:bb:02", "lan"), true},
		"the same":          {"copy", nic("52:54:00:AA:BB:01", "lan"), false},
		"on another bridge": {"copy", nic("52:54:00:aa:bb:01", "test"), true},
		"by another name":   {"copy", nic("52:54:00:aa:bb:01", "br0"), false},
		"its own":           {"records", nic("52:54:00:aa:bb:01", "lan"), true}, // the existence of such a guest is reported elsewhere
	} {
		err := checkAddresses(c.guest, c.nets, there, func() netmap.Bridges { return netmap.Bridges{{"lan": "br0"}} })
		if c.free != (err == nil) || err != nil && (!errors.Is(err, errdefs.ErrRefused) || !strings.Contains(err.Error(), "NIC 1: the guest records already has the MAC address 52:54:00:aa:bb:01")) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
