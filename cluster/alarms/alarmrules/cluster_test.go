package alarmrules

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
)

func TestCertificates(t *testing.T) {
	now := time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)
	until := func(d time.Duration) pki.Expiry { return pki.Expiry{NotAfter: now.Add(d)} }
	good := peers.Certificate{Expiry: until(2 * certificateWarning), CA: until(2 * caWarning)}
	soon := peers.Certificate{Expiry: until(certificateWarning / 2), CA: until(2 * caWarning)}
	hosts := map[string]peers.HostInfo{"a": {Certificate: &good}, "b": {Certificate: &good}, "old": {}}
	if all := lines(certificates(hosts, good, now)); len(all) != 0 {
		t.Errorf("%v", all)
	}
	hosts["b"] = peers.HostInfo{Certificate: &soon}
	if all := lines(certificates(hosts, good, now)); len(all) != 1 || !strings.Contains(all[0], "of b expires on 2025-01-16") {
		t.Errorf("%v", all)
	}
	good.CA = until(caWarning / 2)
	if all := lines(certificates(nil, good, now)); len(all) != 1 || !strings.Contains(all[0], "CA expires on 2025-07-02") {
		t.Errorf("%v", all)
	}
}

func TestVoters(t *testing.T) {
	members := []clusterview.Member{{Name: "a", Voter: true}, {Name: "b", Voter: true}, {Name: "w", Voter: true}, {Name: "w2", Standby: true}, {Name: "w3", Standby: true}, {Name: "new"}}
	got := strings.Join(lines(voters(members, map[string]peers.HostInfo{"a": {}, "w": {}, "w2": {}})), "\n")
	if got != "the voter b is not responding\nthe standby voter w3 is not responding" {
		t.Error(got)
	}
}

func TestLostHostIsCalledAHost(t *testing.T) {
	if got := lines(voters([]clusterview.Member{{Name: "b", Role: pki.RoleHost, Standby: true}}, nil)); len(got) != 1 || got[0] != "host b is not responding" {
		t.Error(got)
	}
}
