package diagnosis

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
	"github.com/pollux-ha/pollux/fencing"
)

func nets(states ...fencing.Standing) map[string]Network {
	all := map[string]Network{}
	for i, s := range states {
		all[[]string{"lan", "dmz"}[i]] = Network{Bridge: "br0", State: s, Reason: "no carrier on eth0"}
	}
	return all
}

var twoNets = []raftstate.NetSpec{{Bridge: "lan"}, {Bridge: "dmz"}}

func TestBetterOff(t *testing.T) {
	const lost, unsteady, works, unknown = fencing.Lost, fencing.Unsteady, fencing.Works, fencing.Unknown
	for name, c := range map[string]struct {
		here, there Condition
		want        string // a part of it
	}{
		"all is well":                         {Condition{Networks: nets(works, works)}, Condition{Networks: nets(works, works)}, ""},
		"lost here":                           {Condition{Networks: nets(lost, works)}, Condition{Networks: nets(works, works)}, "lan is down here (br0: no carrier on eth0)"},
		"lost on both":                        {Condition{Networks: nets(lost, works)}, Condition{Networks: nets(lost, works)}, ""},
		"it was recently lost there, too":     {Condition{Networks: nets(lost, works)}, Condition{Networks: nets(unsteady, works)}, ""},
		"it may be back at once":              {Condition{Networks: nets(unsteady, works)}, Condition{Networks: nets(works, works)}, ""},
		"each has lost one":                   {Condition{Networks: nets(lost, works)}, Condition{Networks: nets(works, lost)}, ""},
		"one for another that is unsteady":    {Condition{Networks: nets(lost, works)}, Condition{Networks: nets(works, unsteady)}, ""},
		"both lost, one works there":          {Condition{Networks: nets(lost, lost)}, Condition{Networks: nets(lost, works)}, "dmz is down"},
		"not monitored there":                 {Condition{Networks: nets(lost, works)}, Condition{}, ""},
		"that host gives its guests away":     {Condition{Networks: nets(lost, works)}, Condition{Networks: nets(works, works), Closed: true}, ""},
		"failing":                             {Condition{Failing: "old"}, Condition{}, "old"},
		"both failing":                        {Condition{Failing: "old"}, Condition{Failing: "older"}, ""},
		"failing, and the other has no lan":   {Condition{Failing: "old", Networks: nets(works)}, Condition{Networks: nets(lost)}, ""},
		"failing, and the other is cut off":   {Condition{Failing: "old", Networks: nets(works)}, Condition{Networks: nets(unknown)}, ""},
		"an outage is worse than a sign":      {Condition{Networks: nets(lost, works)}, Condition{Networks: nets(works, works), Failing: "old"}, "lan is down"},
		"emptied":                             {Condition{Draining: "new fans", Closed: true}, Condition{}, "new fans"},
		"emptied, and the other is failing":   {Condition{Draining: "new fans", Closed: true}, Condition{Failing: "old"}, "new fans"},
		"emptied, and the other is a refuge":  {Condition{Draining: "new fans", Closed: true}, Condition{Closed: true, LastResort: true}, "new fans"},
		"emptied, and the other gets none":    {Condition{Draining: "new fans", Closed: true}, Condition{Closed: true}, ""},
		"both emptied":                        {Condition{Draining: "new fans", Closed: true}, Condition{Draining: "new fans", Closed: true}, ""},
		"emptied, and the other has no lan":   {Condition{Draining: "new fans", Closed: true, Networks: nets(works)}, Condition{Networks: nets(lost)}, ""},
		"failing, and the other is a refuge":  {Condition{Failing: "old"}, Condition{Closed: true, LastResort: true}, ""},
		"a sign is no reason to go to a sign": {Condition{Networks: nets(works, works), Failing: "old"}, Condition{Networks: nets(works, works), Failing: "old"}, ""},
	} {
		got := betterOff(twoNets, c.here, c.there).Why
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, expected %q", name, got, c.want)
		}
		if got != "" && betterOff(twoNets, c.there, c.here).Why != "" {
			t.Errorf("%s: each host is better than the other", name)
		}
	}
	if why := betterOff([]raftstate.NetSpec{{Bridge: "dmz"}}, Condition{Networks: nets(lost, works)}, Condition{Networks: nets(works, works)}).Why; why != "" {
		t.Errorf("a guest that does not use the network moves: %s", why)
	}
}

// A guest whose NIC is silent moves, on its own, to a host where its NIC is not.
func TestAGuestLeavesForItsNIC(t *testing.T) {
	g, other := raftstatetest.Guest(raftstatetest.Protected), raftstatetest.Guest(raftstatetest.Protected)
	other.Guest = "other"
	g.Spec.Nets, other.Spec.Nets = twoNets, twoNets
	silent := func(s fencing.Standing) Condition {
		return Condition{Networks: nets(fencing.Works, fencing.Works), NICs: map[string][]NIC{"g": {{Network: "dmz", State: s, Reason: "its tap is gone"}}}}
	}
	well := Condition{Networks: nets(fencing.Works, fencing.Works)}
	for name, c := range map[string]struct {
		here, there Condition
		moves       int
	}{
		"silent here":                       {silent(fencing.Lost), well, 1},
		"that may pass":                     {silent(fencing.Unsteady), well, 0},
		"silent on both":                    {silent(fencing.Lost), silent(fencing.Lost), 0},
		"there it waits":                    {silent(fencing.Lost), silent(fencing.Unsteady), 0},
		"silent there":                      {well, silent(fencing.Lost), 0},
		"networks are not watched anywhere": {Condition{NICs: silent(fencing.Lost).NICs}, Condition{}, 0},
	} {
		var r Planner
		moves := r.Plan(time.Second, []raftstate.Assignment{other, g}, c.here, map[string]Condition{g.Replica.Host: c.there})
		if len(moves) != c.moves || c.moves > 0 && (moves[0].Guest.Guest != "g" || !strings.Contains(moves[0].Why, "its tap is gone")) {
			t.Errorf("%s: %+v", name, moves)
		}
	}
	if silent(fencing.Lost).Healthy() || !silent(fencing.Unsteady).Healthy() {
		t.Error("only a NIC that stays silent is a reason to look for a better place")
	}
}

// Whatever becomes of two hosts, of any two at most one is the better one, and no guest leaves a network that it has for
// one that it had not.
func TestBetterOffIsAnOrdering(t *testing.T) {
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 1))
	states := []fencing.Standing{fencing.Lost, fencing.Unsteady, fencing.Works, fencing.Unknown}
	some := func() Condition {
		c := Condition{Networks: nets(states[r.IntN(4)], states[r.IntN(4)]), Closed: r.IntN(8) == 0}
		if r.IntN(2) == 0 {
			c.Failing = "old"
		}
		c.LastResort = r.IntN(2) == 0
		if r.IntN(4) == 0 { // no guest moves to a host that is being emptied
			c.Draining, c.Closed, c.LastResort = "new fans", true, false
		}
		return c
	}
	moves := 0
	for range 20_000 {
		a, b := some(), some()
		if betterOff(twoNets, a, b).Why == "" {
			continue
		}
		moves++
		if why := betterOff(twoNets, b, a).Why; why != "" {
			t.Fatalf("seed %d: there and back (%s): %+v %+v", seed, why, a, b)
		}
		for _, n := range twoNets {
			if b.Networks[n.Bridge].State == fencing.Lost && a.Networks[n.Bridge].State != fencing.Lost || b.Closed && (a.Draining == "" || !b.LastResort) {
				t.Fatalf("seed %d: from %+v to %+v", seed, a, b)
			}
		}
	}
	if moves < 500 {
		t.Errorf("seed %d: %d moves were checked", seed, moves)
	}
}

func TestPlannerRetries(t *testing.T) {
	g := raftstatetest.Guest(raftstatetest.Protected)
	g.Spec.Nets = twoNets
	here := Condition{Networks: nets(fencing.Lost, fencing.Works)}
	good := map[string]Condition{g.Replica.Host: {Networks: nets(fencing.Works, fencing.Works)}}
	var r Planner
	var at []time.Duration
	for now := time.Duration(0); now < time.Hour; now += time.Second {
		there := good
		if now%(7*time.Second) == 0 {
			there = nil // it does not answer
		}
		if moves := r.Plan(now, []raftstate.Assignment{g}, here, there); len(moves) > 0 {
			at = append(at, now)
		}
	}
	// After 1 s; then 10, 20, 40 … 600 s later, or a second more if there was no answer.
	if len(at) < 9 || len(at) > 12 || at[0] != time.Second || at[1]-at[0] > 11*time.Second || at[len(at)-1]-at[len(at)-2] < 10*time.Minute {
		t.Errorf("a switchover that does not happen was requested at %v", at)
	}
	r.Plan(2*time.Hour, []raftstate.Assignment{g}, Condition{Networks: nets(fencing.Works, fencing.Works)}, good)
	for i, want := range []int{1, 0} {
		if n := len(r.Plan(2*time.Hour+time.Second, []raftstate.Assignment{g}, here, good)); n != want {
			t.Errorf("%d: %d moves the next time, expected %d", i, n, want)
		}
	}
}

// A guest whose disk can't grow goes where it can, and never to and fro.
func TestRoomier(t *testing.T) {
	a := raftstate.Assignment{Guest: "g", Spec: raftstate.Spec{Nets: []raftstate.NetSpec{{Bridge: "lan"}}}}
	host := func(change func(*Condition)) Condition {
		c := Condition{Free: 10 << 30, NoSpace: map[string]string{}, LackedSpace: map[string]bool{}, Networks: map[string]Network{"lan": {State: fencing.Works}}}
		change(&c)
		return c
	}
	full := func(c *Condition) { c.NoSpace["g"], c.LackedSpace["g"], c.Free = "disk 0 waits", true, 0 }
	for _, c := range []struct {
		name        string
		here, there func(*Condition)
		moves       bool
	}{
		{"both well", func(*Condition) {}, func(*Condition) {}, false},
		{"full here", full, func(*Condition) {}, true},
		{"full there", func(*Condition) {}, full, false},
		{"both full", full, full, false},
		{"full here, and nearly there", full, func(c *Condition) { c.Free = 1 << 20 }, false},
		{"full here, and there a minute ago", full, func(c *Condition) { c.LackedSpace["g"] = true }, false},
		{"another guest's disk is full", func(c *Condition) { c.NoSpace["other"] = "waits" }, func(*Condition) {}, false},
		{"full here, no guest may go there", full, func(c *Condition) { c.Closed = true }, false},
		{"full here, and its network is lost there", full, func(c *Condition) { c.Networks = map[string]Network{"lan": {State: fencing.Lost}} }, false},
	} {
		here, there := host(c.here), host(c.there)
		if why := moreSpace(a, here, there).Why; (why != "") != c.moves {
			t.Errorf("%s: %q", c.name, why)
		}
	}
}

func TestFaster(t *testing.T) {
	a, works := raftstate.Assignment{Guest: "g", Spec: raftstate.Spec{Nets: twoNets}}, nets(fencing.Works, fencing.Works)
	here := Condition{Networks: works, Slow: map[string]Reason{"g": {Why: "stalls"}}}
	if here.Healthy() || faster(a, here, Condition{Networks: works}).Why != "stalls" {
		t.Error("the guest stays on a slow host")
	}
	for _, there := range []Condition{
		{Networks: nets(fencing.Works, fencing.Lost)}, {Networks: works, Closed: true}, {Networks: works, Failing: "memory"},
		{Networks: works, LackedSpace: map[string]bool{"g": true}},
	} {
		if faster(a, here, there).Why != "" {
			t.Errorf("the guest moves to %+v", there)
		}
	}
}

// Only a guest that can't serve may be restarted, and it does not wait behind a maintenance that is copying its memory.
func TestAnOutageOvertakesOtherReasons(t *testing.T) {
	a := raftstatetest.Guest(raftstatetest.Protected)
	a.Spec.Nets = twoNets
	there := map[string]Condition{"b": {Networks: nets(fencing.Works), Free: 1 << 40}}
	for name, here := range map[string]Condition{
		"network": {Draining: "new fans", Networks: nets(fencing.Lost)},
		"disk":    {Draining: "new fans", NoSpace: map[string]string{a.Guest: "a write"}},
	} {
		var r Planner
		plan := func(now time.Duration, c Condition) []Move { return r.Plan(now, []raftstate.Assignment{a}, c, there) }
		if m := plan(0, Condition{Draining: "new fans", Failing: "old"}); len(m) != 1 || m[0].Outage {
			t.Errorf("maintenance: %+v", m)
		}
		if m := plan(time.Second, here); len(m) != 1 || !m[0].Outage {
			t.Errorf("%s: %+v", name, m)
		}
		if r.Busy = func(Move) bool { return true }; len(plan(time.Hour, here)) > 0 {
			t.Errorf("%s: requested again while in progress", name)
		}
	}
}
