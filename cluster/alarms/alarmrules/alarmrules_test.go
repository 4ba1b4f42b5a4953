package alarmrules

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/maintenance"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
)

// The cause of a guest's problem is reported before the guest, and only once if nothing else is wrong with the guest.
func TestWhatFollowsFromWhat(t *testing.T) {
	silentB := health.Reason{Code: health.HostSilent, Host: "b", Text: "b is not responding"}
	short := health.Reason{Code: health.NoMajority, Text: "two voters have to answer"}
	own := health.Reason{Code: health.HostFault, Host: "a", Text: "KVM is gone"}
	all := []clusterview.Member{{Name: "a", Voter: true}, {Name: "b", Voter: true}, {Name: "w", Voter: true, Role: pki.RoleWitness}}
	well := clusterview.Quorum{Voters: 3, Tolerates: 1, Healthy: true}
	for _, c := range []struct {
		name    string
		facts   clusterview.ClusterView
		reasons []health.Reason
		want    string // the guest's cause, and the cause of that
	}{
		{"its other host is dead", clusterview.ClusterView{Members: all, Quorum: clusterview.Quorum{Voters: 3, Healthy: true}, Hosts: map[string]peers.HostInfo{"a": {}, "w": {}}}, []health.Reason{silentB, short}, alarms.VoterSilent},
		{"the witness is dead", clusterview.ClusterView{Members: all, Quorum: clusterview.Quorum{Voters: 3, Healthy: true}, Hosts: map[string]peers.HostInfo{"a": {}, "b": {}}}, []health.Reason{short}, alarms.NoSpareVoter + " " + alarms.VoterSilent},
		{"there is no witness", clusterview.ClusterView{Members: all[:2], Quorum: clusterview.Quorum{Voters: 2, Tolerates: 1, Healthy: true}, Hosts: map[string]peers.HostInfo{"a": {}, "b": {}}}, []health.Reason{short}, alarms.NoWitness},
		{"it has a fault of its own", clusterview.ClusterView{Members: all, Quorum: well, Hosts: map[string]peers.HostInfo{"a": {}, "w": {}}}, []health.Reason{silentB, own}, ""},
		{"the cause is unknown", clusterview.ClusterView{Members: all, Quorum: well, Hosts: map[string]peers.HostInfo{"a": {}, "w": {}}}, nil, ""},
		{"its other host is worked on", clusterview.ClusterView{Members: all, Quorum: well, Hosts: map[string]peers.HostInfo{"a": {}, "b": {}, "w": {}}, Maintenance: []maintenance.Host{{Name: "b"}}}, []health.Reason{{Code: health.NoCopy, Host: "b"}}, alarms.HostInMaintenance},
		{"a third host is worked on", clusterview.ClusterView{Members: all, Quorum: well, Hosts: map[string]peers.HostInfo{"a": {}, "b": {}, "w": {}}, Maintenance: []maintenance.Host{{Name: "c"}}}, []health.Reason{{Code: health.NoCopy, Host: "b"}}, ""},
		{"its other host has no network", clusterview.ClusterView{Members: all, Quorum: well, Hosts: map[string]peers.HostInfo{"a": {}, "w": {}, "b": {Networks: map[string]diagnosis.Network{"lan": {State: fencing.Lost}}}}}, []health.Reason{{Code: health.NetworkLost, Host: "b"}}, alarms.NetLost},
		{"its other host is shutting down", clusterview.ClusterView{Members: all, Quorum: well, Hosts: map[string]peers.HostInfo{"a": {}, "w": {}, "b": {Problems: []alarms.Fault{{Code: alarms.HostShuttingDown, Subject: "shutdown"}}}}}, []health.Reason{{Code: health.HostShuttingDown, Host: "b"}}, alarms.HostShuttingDown},
	} {
		c.facts.Self = "a"
		c.facts.Guests = []clusterview.Guest{{
			Assignment: raftstate.Assignment{Guest: "ehr", Desired: raftstate.DesiredRunning, Mode: raftstate.Solo, Primary: raftstate.ProcessID{Host: "a"}, Spec: raftstate.Spec{Hosts: []string{"a", "b"}}},
			Health:     health.Health{State: health.Solo, Reasons: c.reasons},
		}}
		there := map[string]alarms.Alarm{}
		because := "none"
		for _, a := range Find(&c.facts) {
			if there[a.ID] = a; a.Guest == "ehr" {
				because = a.Because
			}
		}
		var chain []string
		for ; because != "" && len(chain) < 5; because = there[because].Because {
			chain = append(chain, there[because].Code)
		}
		if got := strings.Join(chain, " "); got != c.want {
			t.Errorf("%s: because of %q, want %q", c.name, got, c.want)
		}
	}
}

// A guest without a connection, where its host has lost the very network.
func TestANICWithoutANetwork(t *testing.T) {
	hosts := map[string]peers.HostInfo{"a": {
		Networks: map[string]diagnosis.Network{"lan": {State: fencing.Lost}, "dmz": {State: fencing.Works}},
		NICs:     map[string][]diagnosis.NIC{"ehr": {{Network: "lan", Reason: "no carrier"}, {Network: "dmz", Reason: "its tap is gone"}}},
	}}
	g := clusterview.Guest{Assignment: raftstate.Assignment{Guest: "ehr", Mode: raftstate.Solo, Primary: raftstate.ProcessID{Host: "a"}, Spec: raftstate.Spec{Hosts: []string{"a"}}}}
	got := map[string]bool{}
	for _, a := range Find(&clusterview.ClusterView{Self: "a", Hosts: hosts, Guests: []clusterview.Guest{g}}) {
		if a.Code == alarms.NICLost {
			got[fmt.Sprintf("%s %t", a.Subject, a.Because != "")] = true
		}
	}
	if len(got) != 2 || !got["lan true"] || !got["dmz false"] {
		t.Errorf("%v", got)
	}
}

// A file system that is full under the disks of many guests is the cause, and that of another one is not.
func TestGuestsThatWaitForSpace(t *testing.T) {
	waits := func(guest string) alarms.Fault {
		return alarms.Fault{Code: alarms.GuestWaitsForSpace, Subject: "room of " + guest}
	}
	little := uint64(1)
	hosts := map[string]peers.HostInfo{"a": {
		FreeBytes:   &little,
		FileSystems: []hostinfo.FileSystem{{Path: "/var", For: []string{"state_dir", "guest ehr"}}, {Path: "/srv", For: []string{"guest pacs"}}, {Path: "/quota", For: []string{"guest lab"}}},
		Problems:    []alarms.Fault{waits("ehr"), waits("pacs"), waits("lab"), waits("gone"), {Code: alarms.SpaceLow, Subject: "room in /srv"}},
	}}
	there, got := map[string]alarms.Alarm{}, map[string]string{}
	for _, a := range Find(&clusterview.ClusterView{Self: "a", Hosts: hosts}) {
		there[a.ID] = a
	}
	for _, a := range there {
		if a.Code == alarms.GuestWaitsForSpace {
			got[a.Subject] = there[a.Because].Code + there[a.Because].Subject
		}
	}
	want := map[string]string{"room of ehr": alarms.StateSpaceLow, "room of pacs": alarms.SpaceLow + "room in /srv", "room of lab": "", "room of gone": ""}
	if !maps.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
