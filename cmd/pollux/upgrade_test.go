package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

func TestUpgradePlanShowsReleaseNumbers(t *testing.T) {
	const build = "0.3.0+5.g0123abcd"
	plan := planUpgrade(&console.ClusterStatus{Members: []console.Member{{Name: "a", Version: "96bd3482"}, {Name: "b", Version: build}}}, build)
	if want := []upgradeMember{{Name: "a", Version: "0.3.0"}, {Name: "b", Version: build, Done: true}}; !slices.Equal(plan.Members, want) {
		t.Errorf("%+v, want %+v", plan.Members, want)
	}
}

func TestPlanUpgrade(t *testing.T) {
	status := func(change func(*console.ClusterStatus)) *console.ClusterStatus {
		s := &console.ClusterStatus{
			Host: "a", Quorum: console.Quorum{Voters: 3, Reachable: 3, Needed: 2, Tolerates: 1, Healthy: true},
			Members: []console.Member{
				{Name: "a", Role: "host", State: "alive", Version: "1"}, {Name: "b", Role: "host", State: "alive", Version: "1"},
				{Name: "w", Role: "witness", State: "alive", Version: "1"},
			},
			Guests: []console.Guest{{Name: "g", Desired: "running", State: "protected", Primary: "a", Replica: "b", Processes: []console.Process{{Host: "a"}, {Host: "b"}}}},
		}
		s.Guests[0].Spec.Hosts = []string{"a", "b"}
		change(s)
		g := &s.Guests[0]
		g.Assignment.Desired, g.Assignment.Spec = g.Desired, g.Spec
		return s
	}
	of := func(versions ...string) func(*console.ClusterStatus) {
		return func(s *console.ClusterStatus) {
			for i, v := range versions {
				s.Members[i].Version = v
			}
		}
	}
	for name, c := range map[string]struct {
		change            func(*console.ClusterStatus)
		on, command, wait string
	}{
		"the witness first":      {of("1", "1", "1"), "w", "systemctl restart pollux", ""},
		"then who runs no guest": {of("1", "1", "2"), "b", "systemctl restart pollux", ""},
		"then the other host":    {of("1", "2", "2"), "a", "systemctl restart pollux", ""},
		"nothing is left":        {of("2", "2", "2"), "", "", ""},
		"a guest lacks its copy": {func(s *console.ClusterStatus) { of("1", "2", "2")(s); s.Guests[0].State = "syncing" }, "a", "systemctl restart pollux", "guest g is syncing"},
		"a member is away":       {func(s *console.ClusterStatus) { s.Members[1].State = "gone"; s.Quorum.Tolerates = 0 }, "w", "systemctl restart pollux", "none can be restarted"},
		"then guests' processes": {func(s *console.ClusterStatus) { of("2", "2", "2")(s); s.Guests[0].Processes[0].Outdated = true }, "a", "pollux guest renew g", ""},
		"several in one operation": {func(s *console.ClusterStatus) {
			of("2", "2", "2")(s)
			s.Guests[0].Processes[0].Outdated = true
			s.Guests = append(s.Guests, s.Guests[0])
		}, "a", "pollux guest renew --all", ""},
		"one host needs no copy":  {func(s *console.ClusterStatus) { s.Guests[0].Spec.Hosts, s.Guests[0].State = []string{"a"}, "solo" }, "w", "systemctl restart pollux", ""},
		"a stopped guest is fine": {func(s *console.ClusterStatus) { s.Guests[0].Desired, s.Guests[0].State = "stopped", "stopped" }, "w", "systemctl restart pollux", ""},
	} {
		p := planUpgrade(status(c.change), "2")
		if p.On != c.on || p.Command != c.command || !strings.Contains(strings.Join(p.Waits, "\n"), c.wait) || c.wait == "" && len(p.Waits) > 0 {
			t.Errorf("%s: %+v", name, p)
		}
		if (p.Next == "") != (c.on == "") || !slices.ContainsFunc(p.Members, func(m upgradeMember) bool { return m.Name == "w" }) {
			t.Errorf("%s: %+v", name, p)
		}
	}
}

func TestRenewInTurn(t *testing.T) {
	guest := func(name string, mode raftstate.Mode, old bool) console.Guest {
		return console.Guest{Name: name, Mode: mode, State: string(mode), Processes: []console.Process{{Host: "a", Outdated: old}}}
	}
	one, two, fresh, alone := guest("one", raftstate.Protected, true), guest("two", raftstate.Protected, true), guest("fresh", raftstate.Protected, false), guest("alone", raftstate.Solo, true)
	for name, c := range map[string]struct {
		guests          []console.Guest
		fails, loses    string // the guest whose renewal does, and the one that has no replica afterwards
		refused         string
		asked, wantText string
		done, code      int
	}{
		"those that need it":     {guests: []console.Guest{one, fresh, two}, asked: "one two", done: 2},
		"none does":              {guests: []console.Guest{fresh}},
		"one has no replica":     {guests: []console.Guest{alone, two}, asked: "two", done: 1, wantText: "replica: alone", code: exitUnprotected},
		"a refusal is skipped":   {guests: []console.Guest{one, two}, refused: "one", asked: "one two", done: 1, wantText: "guest one was not renewed: not now", code: exitRefused},
		"a failure ends it":      {guests: []console.Guest{one, two}, fails: "one", asked: "one", wantText: "renew guest one: too slow", code: exitTimeout},
		"so does a lost replica": {guests: []console.Guest{one, two}, loses: "one", asked: "one", wantText: "it is solo", code: exitUnprotected},
	} {
		var asked []string
		done, err := renewInTurn(c.guests, func(name string) (*console.Guest, error) {
			asked = append(asked, name)
			g := guest(name, raftstate.Protected, false)
			switch name {
			case c.fails:
				return nil, console.Errorf(console.CodeTimeout, "too slow")
			case c.refused:
				return nil, console.Errorf(console.CodeRefused, "not now")
			case c.loses:
				g = guest(name, raftstate.Solo, false)
			}
			return &g, nil
		})
		if strings.Join(asked, " ") != c.asked || len(done) != c.done || (err == nil) != (c.code == 0) || err != nil && (exitCode(err) != c.code || !strings.Contains(err.Error(), c.wantText)) {
			t.Errorf("%s: asked for %v, %d done, %v", name, asked, len(done), err)
		}
	}
}

func TestAHostThatDoesNotAnswerIsNotTakenForRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		both := []console.Process{{Host: "a"}, {Host: "b", Outdated: true}}
		for misses, want := range map[int]string{3: "[b] <nil>", maxProcessPolls: "b is unknown because the daemon is not responding"} {
			g, err := awaitProcesses(t.Context(), &console.Guest{Name: "g", Mode: raftstate.Protected, Primary: "a", Replica: "b"}, func(_ context.Context, name string) (*console.Guest, error) {
				g := &console.Guest{Name: name, Mode: raftstate.Protected, Primary: "a", Replica: "b", Processes: both}
				if misses--; misses >= 0 {
					g.Processes = both[:1]
				}
				return g, nil
			})
			if got := fmt.Sprint(outdatedHosts(cmp.Or(g, &console.Guest{})), err); !strings.Contains(got, want) {
				t.Errorf("%s; want %s", got, want)
			}
		}
	})
}

func TestRenewalWaitsForABackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for limit, want := range map[time.Duration]int{0: exitDone, time.Minute: exitRefused} {
			ends := time.Now().Add(3 * time.Hour)
			fetch := func(context.Context, string) (*console.Guest, error) {
				return &console.Guest{Name: "g", Processes: []console.Process{{Status: &ipc.Status{Backup: &ipc.Backup{Done: time.Now().After(ends)}}}}}, nil
			}
			var progress strings.Builder
			g, _ := fetch(t.Context(), "g")
			_, err := awaitIdle(t.Context(), &progress, g, limit, fetch)
			if exitCode(err) != want || time.Now().After(ends) != (err == nil) || progress.String() != "g: waiting for its backup\n" {
				t.Errorf("limit %v: %v, %q", limit, err, progress.String())
			}
		}
	})
}
