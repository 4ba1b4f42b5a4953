package api

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
)

// Pages of other members name a member's address as long as it has one.
func TestAMemberWithoutPagesIsForgotten(t *testing.T) {
	n := consensustest.SingleNode(t, "a")
	for _, address := range []string{"", "10.0.0.1:7702", "10.0.0.2:7702", ""} {
		if known, err := announce(t.Context(), Endpoint{Name: "a", Address: address}, n); !known || err != nil {
			t.Fatalf("%q: %v, %v", address, known, err)
		}
		all := listEndpoints(n)
		if (len(all) == 1) != (address != "") || len(all) == 1 && all[0].Address != address {
			t.Errorf("with the address %q it has %v", address, all)
		}
	}
}

func TestReachable(t *testing.T) {
	for _, c := range [][3]string{
		{"10.0.0.1:7702", "10.1.0.1:7700", "10.0.0.1:7702"}, {":7702", "10.1.0.1:7700", "10.1.0.1:7702"},
		{"0.0.0.0:7702", "10.1.0.1:7700", "10.1.0.1:7702"}, {"[::]:7702", "[fd00::1]:7700", "[fd00::1]:7702"}, {"a.example:7702", "10.1.0.1:7700", "a.example:7702"},
	} {
		if got := advertisedAddress(c[0], c[1]); got != c[2] {
			t.Errorf("%s with %s: %s, wanted %s", c[0], c[1], got, c[2])
		}
	}
}

func TestEndpointSyntax(t *testing.T) {
	for address, good := range map[string]bool{
		"10.0.0.1:7702": true, "[fd00::1]:7702": true, "a.example:7702": true, "": false, "a": false, "a:1; script-src *": false, "a:1 b:2": false, "user@a:1": false, "a:1/x": false,
	} {
		if addressSyntax.MatchString(address) != good {
			t.Errorf("%q: wanted %v", address, good)
		}
	}
}
