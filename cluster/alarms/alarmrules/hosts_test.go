package alarmrules

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
)

// lines are alarms as people read them in one line.
func lines(all []alarms.Alarm) (texts []string) {
	for _, a := range all {
		texts = append(texts, a.Line())
	}
	return texts
}

func TestHosts(t *testing.T) {
	space := func(mib uint64) *uint64 { b := mib << 20; return &b }
	for _, c := range []struct {
		what  string
		other peers.HostInfo
		want  []string
	}{
		{"as it should be", peers.HostInfo{Version: "2", FreeBytes: space(1000), ClockOffset: time.Second}, nil},
		{"an earlier version, which reports less", peers.HostInfo{Version: "1"}, []string{"b runs version 1, a runs 2: finish the upgrade"}},
		{"full", peers.HostInfo{Version: "2", FreeBytes: space(0), StateDir: "/var/lib/pollux"},
			[]string{"b has only 0 MiB left for /var/lib/pollux: when it is full, no change can be made and guests with disks there wait for space"}},
		{"ahead", peers.HostInfo{Version: "2", ClockOffset: 90*time.Second + time.Millisecond}, []string{"the clock of b is 1m30s ahead of that of a: synchronize both with the same NTP servers"}},
		{"slow", peers.HostInfo{Version: "2", Problems: []alarms.Fault{{Code: alarms.DiskSlow, Text: "its disk is slow"}}}, []string{"b: its disk is slow"}},
		{"behind", peers.HostInfo{Version: "2", ClockOffset: -time.Hour}, []string{"the clock of a is 1h0m0s ahead of that of b: synchronize both with the same NTP servers"}},
	} {
		got := lines(Hosts(map[string]peers.HostInfo{"a": {Version: "2"}, "b": c.other}))
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %q", c.what, got)
		}
	}
}

// Every member that is asked names the same hosts, even if it is one of them.
func TestAllNameTheSameMachine(t *testing.T) {
	for _, asked := range []struct {
		name string
		ago  time.Duration // by how much its clock is behind that of a
	}{{"a", 0}, {"b", time.Hour}, {"w", time.Second}} {
		got := lines(Hosts(map[string]peers.HostInfo{
			"a": {Version: "2", ClockOffset: asked.ago}, "b": {Version: "2", ClockOffset: asked.ago - time.Hour}, "w": {Version: "1", ClockOffset: asked.ago - time.Second},
		}))
		want := []string{"the clock of b is 59m59s behind that of w: synchronize both with the same NTP servers", "w runs version 1, a runs 2: finish the upgrade"}
		if !slices.Equal(got, want) {
			t.Errorf("%s reports %q", asked.name, got)
		}
	}
}

// A broken link is one alarm, however many guests have noticed it. A peer that is gone is not a broken link.
func TestLinks(t *testing.T) {
	guest := func(all ...ipc.Link) peers.ProcessInfo {
		return peers.ProcessInfo{Status: &ipc.Status{Links: all}}
	}
	good, broken := ipc.Link{Address: "10.1.0.2:4001", Used: true, State: "good"}, ipc.Link{Address: "10.2.0.2:4002", State: "down", Detail: "silent"}
	other := broken
	other.Address = "10.2.0.2:5002"
	hosts := map[string]peers.HostInfo{"a": {Processes: []peers.ProcessInfo{guest(good, broken), guest(good, other), {}}}}
	if a := lines(links(hosts)); len(a) != 1 || !strings.Contains(a[0], "from a to 10.2.0.2 is down") {
		t.Errorf("%q", a)
	}
	hosts["a"] = peers.HostInfo{Processes: []peers.ProcessInfo{guest(broken, other)}}
	if a := lines(links(hosts)); len(a) != 0 {
		t.Errorf("%q", a)
	}
	good.State, good.Detail = "narrow", "MTU"
	hosts["a"] = peers.HostInfo{Processes: []peers.ProcessInfo{guest(good)}}
	if a := lines(links(hosts)); len(a) != 1 || !strings.Contains(a[0], "narrow: MTU") {
		t.Errorf("%q", a)
	}
}

// A problem that keeps a guest from its network is reported once: here for the host that runs it, and as one of the
// guest's reasons for the replica's host.
func TestNetworks(t *testing.T) {
	hosts := map[string]peers.HostInfo{
		"a": {NICs: map[string][]diagnosis.NIC{"ehr": {{Network: "lan", Reason: "its tap is gone"}}, "pacs": {{Network: "lan", Reason: "another guest's"}}}},
		"b": {
			NICs: map[string][]diagnosis.NIC{"ehr": {{Network: "lan", Reason: "b's reason"}, {Network: "dmz", Warning: "again and again"}}},
			Networks: map[string]diagnosis.Network{
				"lan": {Bridge: "br0", State: fencing.Lost, Reason: "no carrier"}, "dmz": {Bridge: "br1", State: fencing.Works, Warning: "no IPv6"}, "ok": {State: fencing.Works},
			},
		},
	}
	g := clusterview.Guest{Assignment: raftstate.Assignment{Guest: "ehr", Mode: raftstate.Protected, Primary: raftstate.ProcessID{Host: "a"}, Replica: raftstate.ProcessID{Host: "b"}, Spec: raftstate.Spec{Hosts: []string{"a", "b"}}}}
	got := lines(append(nics(&g, hosts), networks(hosts)...))
	slices.Sort(got)
	if want := "b has lost the network lan of its guests (br0: no carrier)\n" +
		"guest ehr has no connection to its network lan: on a its tap is gone\n" +
		"guest ehr, network dmz, on b: again and again\n" +
		"the network dmz of guests on b (br1): no IPv6"; strings.Join(got, "\n") != want {
		t.Errorf("%s\n\nexpected:\n%s", strings.Join(got, "\n"), want)
	}
}
