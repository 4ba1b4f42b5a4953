package alarmrules

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// A guest that the next fault would take down needs immediate action, unless its protection is being established or its
// other host is under maintenance.
func TestSeverityOfGuests(t *testing.T) {
	a := raftstate.Assignment{Guest: "ehr", Desired: raftstate.DesiredRunning, Primary: raftstate.ProcessID{Host: "a"}, Spec: raftstate.Spec{Hosts: []string{"a", "b"}}}
	silent := []health.Reason{{Code: health.HostSilent, Host: "b", Text: "b is not responding", Remedy: "start it", Since: ipc.Timestamp{}}}
	for _, c := range []struct {
		name     string
		how      health.Health
		away     string
		code     string
		severity alarms.Severity
	}{
		{"b is lost", health.Health{State: health.Solo, Reasons: silent}, "", alarms.GuestNotProtected, alarms.Critical},
		{"b is in maintenance", health.Health{State: health.Solo, Reasons: silent}, "b", alarms.GuestNotProtected, alarms.Warning},
		{"its replica is being synchronized", health.Health{State: health.Syncing}, "", alarms.GuestNotProtected, alarms.Warning},
		{"it is down", health.Health{State: health.Down, Reasons: silent}, "b", alarms.GuestDown, alarms.Critical},
		{"state unknown", health.Health{State: health.Unknown}, "", alarms.GuestUnknown, alarms.Critical},
	} {
		all := guest(&clusterview.Guest{Assignment: a, Health: c.how}, func(host string) bool { return host == c.away })
		if len(all) != 1 || all[0].Code != c.code || all[0].Severity != c.severity || all[0].Guest != "ehr" || all[0].Line() != c.how.Alarm(a) {
			t.Errorf("%s: %+v", c.name, all)
		}
		if len(c.how.Reasons) > 0 && (all[0].Remedy != "start it" || strings.Contains(all[0].Text, "start it") || !strings.Contains(all[0].Text, "b is not responding")) {
			t.Errorf("%s: text %q, remedy %q", c.name, all[0].Text, all[0].Remedy)
		}
	}
	if all := guest(&clusterview.Guest{Assignment: a, Health: health.Health{State: health.Protected}}, func(string) bool { return false }); len(all) != 0 {
		t.Errorf("a protected guest raises %+v", all)
	}
}

func TestBehaviour(t *testing.T) {
	frames := []ipc.SwitchFrames{{Card: 1, Frames: 7, Protocol: "spanning tree"}}
	g := &clusterview.Guest{Assignment: raftstate.Assignment{Guest: "ehr"}, Processes: []clusterview.Process{
		{Host: "a", ProcessInfo: peers.ProcessInfo{Status: &ipc.Status{Role: ipc.RolePrimary, SwitchFrames: frames}}},
		{Host: "b", ProcessInfo: peers.ProcessInfo{Status: &ipc.Status{Role: ipc.RoleReplica, SwitchFrames: frames}}}, // of its time as the primary
		{Host: "c"},
	}}
	got := lines(switchFrames(g))
	if len(got) != 1 || !strings.HasPrefix(got[0], "guest ehr sends spanning tree frames on its NIC 1, which a drops") {
		t.Errorf("%q", got)
	}
}

func TestObjectives(t *testing.T) {
	guest := func(name string, unprotected, down, most int64) availability.Coverage {
		return availability.Coverage{Guest: name, Month: "2026-12", UnprotectedSeconds: unprotected, DownSeconds: down, MaxSeconds: most, LeftSeconds: most - unprotected - down}
	}
	found := map[string]alarms.Alarm{}
	for _, a := range objectives([]availability.Coverage{guest("well", 1440, 0, 1800), guest("risk", 1000, 441, 1800), guest("used", 1800, 0, 1800), guest("missed", 1800, 60, 1800)}) {
		found[a.Guest] = a
	}
	if len(found) != 3 || found["risk"].Code != alarms.ObjectiveAtRisk || found["used"].Code != alarms.ObjectiveAtRisk || found["missed"].Code != alarms.ObjectiveMissed {
		t.Errorf("%+v", found)
	}
	if text := found["missed"].Text; !strings.Contains(text, "for 31m this month; its objective allows 30m") {
		t.Error(text)
	}
}
