package peers

import (
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/pact"
)

func TestSharesLinks(t *testing.T) {
	guest := func(name string, m pact.Mode, hosts ...string) pact.Assignment {
		return pact.Assignment{Guest: name, Mode: m, Spec: pact.Spec{Hosts: hosts}}
	}
	own := guest("own", pact.Protected, "a", "b")
	for what, c := range map[string]struct {
		other pact.Assignment
		want  bool
	}{
		"another protected one":      {guest("g", pact.Protected, "b", "a"), true},
		"one that is being filled":   {guest("g", pact.Solo, "a", "c"), true},
		"one that stands still":      {guest("g", pact.Stopped, "a", "b"), false},
		"one that is never mirrored": {guest("g", pact.Solo, "a"), false},
		"one of other hosts":         {guest("g", pact.Protected, "b", "c"), false},
	} {
		if got := sharesLinks(slices.Values([]*pact.Assignment{&own, &c.other}), "own", "a"); got != c.want {
			t.Errorf("%s: %t", what, got)
		}
	}
}

// A primary calls the process that its replica's host has for the guest, and before there is a replica one that could become it.
func TestTwin(t *testing.T) {
	onA, onB, onC := pact.Party{Host: "a", Incarnation: 1}, pact.Party{Host: "b", Incarnation: 2}, pact.Party{Host: "c", Incarnation: 3}
	says := func(p pact.Party, s *link.Status) HostInfo {
		return HostInfo{Name: p.Host, Processes: []ProcessInfo{{Guest: "other", Party: p, Address: "other"}, {Guest: "g", Party: p, Address: "at " + p.Host, Status: s}}}
	}
	waits, filled := &link.Status{Role: link.RoleWaiting}, &link.Status{Role: link.RoleReplica, Mode: "syncing"}
	for what, c := range map[string]struct {
		mode    pact.Mode
		replica pact.Party
		b, c    HostInfo
		barred  string
		want    pact.Party
		silent  string
	}{
		"the named replica":                      {pact.Protected, onC, says(onB, waits), says(onC, waits), "", onC, ""},
		"the named one, though it is barred now": {pact.Protected, onC, says(onB, waits), says(onC, waits), "c", onC, ""},
		"a predecessor of the named one":         {pact.Protected, pact.Party{Host: "b", Incarnation: 9}, says(onB, waits), HostInfo{}, "", pact.Party{}, ""},
		"the first that waits":                   {pact.Solo, pact.Party{}, says(onB, waits), says(onC, waits), "", onB, ""},
		"one that has not said anything yet":     {pact.Solo, pact.Party{}, says(onB, nil), says(onC, waits), "", onB, ""},
		"the first host may not have one":        {pact.Solo, pact.Party{}, says(onB, waits), says(onC, waits), "b", onC, ""},
		"the first host has no room":             {pact.Solo, pact.Party{}, says(onB, &link.Status{Role: link.RoleWaiting, NoRoom: "full"}), says(onC, waits), "", onC, ""},
		"the first host runs it itself":          {pact.Solo, pact.Party{}, says(onB, &link.Status{Role: link.RolePrimary}), says(onC, waits), "", onC, ""},
		"the first host has fallen silent":       {pact.Solo, pact.Party{}, says(onB, waits), says(onC, waits), "", onC, "b"},
		"the only one has fallen silent":         {pact.Solo, pact.Party{}, says(onB, waits), HostInfo{}, "", onB, "b"},
		"the second is being filled":             {pact.Solo, pact.Party{}, says(onB, waits), says(onC, filled), "", onC, ""},
		"it was, and is silent":                  {pact.Solo, pact.Party{}, says(onB, waits), says(onC, filled), "", onB, "c"},
		"the named one has fallen silent":        {pact.Protected, onB, says(onB, waits), says(onC, waits), "", onB, "b"},
		"nobody has a process for it":            {pact.Solo, pact.Party{}, HostInfo{}, HostInfo{}, "", pact.Party{}, ""},
	} {
		a := pact.Assignment{Guest: "g", Mode: c.mode, Primary: onA, Replica: c.replica, Spec: pact.Spec{Hosts: []string{"a", "b", "c"}}}
		got := twin(a, map[string]HostInfo{"a": says(onA, waits), "b": c.b, "c": c.c}, func(host string) bool { return host == c.silent }, func(host string) bool { return host == c.barred })
		if got.Party != c.want || c.want != (pact.Party{}) && got.Address != "at "+c.want.Host {
			t.Errorf("%s: %+v, want %v", what, got, c.want)
		}
	}
}

func TestOnlyGuestsThatRunOnAHostCrowdOutASecondCopy(t *testing.T) {
	all := []ProcessInfo{{Status: &link.Status{Role: link.RoleReplica, SecondCopy: &link.SecondCopy{}}}, {Status: &link.Status{Role: link.RoleReplica}}, {}}
	if Crowd(all); all[0].Crowded {
		t.Error("on a host that has nothing but replicas")
	}
	all = append(all, ProcessInfo{Status: &link.Status{Role: link.RolePrimary}})
	if Crowd(all); !all[0].Crowded || slices.ContainsFunc(all[1:], func(p ProcessInfo) bool { return p.Crowded }) {
		t.Errorf("%+v", all)
	}
}
