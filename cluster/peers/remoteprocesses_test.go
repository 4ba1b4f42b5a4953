package peers

import (
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestSharesLinks(t *testing.T) {
	guest := func(name string, m raftstate.Mode, hosts ...string) raftstate.Assignment {
		return raftstate.Assignment{Guest: name, Mode: m, Spec: raftstate.Spec{Hosts: hosts}}
	}
	own := guest("own", raftstate.Protected, "a", "b")
	for what, c := range map[string]struct {
		other raftstate.Assignment
		want  bool
	}{
		"another protected one":      {guest("g", raftstate.Protected, "b", "a"), true},
		"one that is syncing":        {guest("g", raftstate.Solo, "a", "c"), true},
		"one that stands still":      {guest("g", raftstate.Stopped, "a", "b"), false},
		"one that is never mirrored": {guest("g", raftstate.Solo, "a"), false},
		"one of other hosts":         {guest("g", raftstate.Protected, "b", "c"), false},
	} {
		if got := sharesLinks(slices.Values([]*raftstate.Assignment{&own, &c.other}), "own", "a"); got != c.want {
			t.Errorf("%s: %t", what, got)
		}
	}
}

// A primary calls the process that its replica's host has for the guest, and before there is a replica one that could become it.
func TestRemotePeer(t *testing.T) {
	onA, onB, onC := raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "b", Incarnation: 2}, raftstate.ProcessID{Host: "c", Incarnation: 3}
	report := func(p raftstate.ProcessID, s *ipc.Status) HostInfo {
		return HostInfo{Name: p.Host, Processes: []ProcessInfo{{Guest: "other", ProcessID: p, Address: "other"}, {Guest: "g", ProcessID: p, Address: "at " + p.Host, Status: s}}}
	}
	waits, syncing := &ipc.Status{Role: ipc.RoleWaiting}, &ipc.Status{Role: ipc.RoleReplica, Mode: "syncing"}
	for what, c := range map[string]struct {
		mode       raftstate.Mode
		replica    raftstate.ProcessID
		b, c       HostInfo
		ineligible string
		want       raftstate.ProcessID
		silent     string
	}{
		"the named replica":                          {raftstate.Protected, onC, report(onB, waits), report(onC, waits), "", onC, ""},
		"the named one, though it is ineligible now": {raftstate.Protected, onC, report(onB, waits), report(onC, waits), "c", onC, ""},
		"a predecessor of the named one":             {raftstate.Protected, raftstate.ProcessID{Host: "b", Incarnation: 9}, report(onB, waits), HostInfo{}, "", raftstate.ProcessID{}, ""},
		"the first that waits":                       {raftstate.Solo, raftstate.ProcessID{}, report(onB, waits), report(onC, waits), "", onB, ""},
		"one that has not reported yet":              {raftstate.Solo, raftstate.ProcessID{}, report(onB, nil), report(onC, waits), "", onB, ""},
		"the first host may not have one":            {raftstate.Solo, raftstate.ProcessID{}, report(onB, waits), report(onC, waits), "b", onC, ""},
		"the first host has no space":                {raftstate.Solo, raftstate.ProcessID{}, report(onB, &ipc.Status{Role: ipc.RoleWaiting, NoRoom: "full"}), report(onC, waits), "", onC, ""},
		"the first host runs it itself":              {raftstate.Solo, raftstate.ProcessID{}, report(onB, &ipc.Status{Role: ipc.RolePrimary}), report(onC, waits), "", onC, ""},
		"the first host has fallen silent":           {raftstate.Solo, raftstate.ProcessID{}, report(onB, waits), report(onC, waits), "", onC, "b"},
		"the only one has fallen silent":             {raftstate.Solo, raftstate.ProcessID{}, report(onB, waits), HostInfo{}, "", onB, "b"},
		"the second is syncing":                      {raftstate.Solo, raftstate.ProcessID{}, report(onB, waits), report(onC, syncing), "", onC, ""},
		"it was, and is silent":                      {raftstate.Solo, raftstate.ProcessID{}, report(onB, waits), report(onC, syncing), "", onB, "c"},
		"the named one has fallen silent":            {raftstate.Protected, onB, report(onB, waits), report(onC, waits), "", onB, "b"},
		"no host has a process for it":               {raftstate.Solo, raftstate.ProcessID{}, HostInfo{}, HostInfo{}, "", raftstate.ProcessID{}, ""},
	} {
		a := raftstate.Assignment{Guest: "g", Mode: c.mode, Primary: onA, Replica: c.replica, Spec: raftstate.Spec{Hosts: []string{"a", "b", "c"}}}
		got := choosePeer(a, map[string]HostInfo{"a": report(onA, waits), "b": c.b, "c": c.c}, func(host string) bool { return host == c.silent }, func(host string) bool { return host == c.ineligible })
		if got.ProcessID != c.want || c.want != (raftstate.ProcessID{}) && got.Address != "at "+c.want.Host {
			t.Errorf("%s: %+v, want %v", what, got, c.want)
		}
	}
}

func TestOnlyGuestsThatRunOnAHostCrowdOutASecondCopy(t *testing.T) {
	all := []ProcessInfo{{Status: &ipc.Status{Role: ipc.RoleReplica, SecondCopy: &ipc.SecondCopy{}}}, {Status: &ipc.Status{Role: ipc.RoleReplica}}, {}}
	if MarkCPUBusy(all); all[0].CPUBusy {
		t.Error("on a host that has nothing but replicas")
	}
	all = append(all, ProcessInfo{Status: &ipc.Status{Role: ipc.RolePrimary}})
	if MarkCPUBusy(all); !all[0].CPUBusy || slices.ContainsFunc(all[1:], func(p ProcessInfo) bool { return p.CPUBusy }) {
		t.Errorf("%+v", all)
	}
}
