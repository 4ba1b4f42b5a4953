package placement

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
)

const gib = 1 << 30

// sketch makes a pool of hosts a, b, … with so many GiB each, and of protected guests g0, g1, … like "ab8": on a, with its replica on b, of 8 GiB.
func sketch(memory []int64, guests ...string) (*Pool, []*Rule) {
	p := &Pool{On: true}
	for h, m := range memory {
		p.Hosts = append(p.Hosts, Host{Name: string(rune('a' + h)), Memory: m * gib, Disk: 1000 * gib, CPUs: 8, Responding: true})
	}
	var rules []*Rule
	for i, text := range guests {
		g := Guest{Name: fmt.Sprint("g", i), CPUs: 1, State: Protected, Primary: int(text[0] - 'a'), Replica: int(text[1] - 'a'), MovingTo: None}
		fmt.Sscan(text[2:], &g.Memory)
		g.Memory, g.Hosts = g.Memory*gib, []int{g.Primary, g.Replica}
		p.Guests, rules = append(p.Guests, g), append(rules, &Rule{})
	}
	return p, rules
}

func lose(p *Pool, guest, host int) {
	p.Hosts[host].Responding, p.Guests[guest].State, p.Guests[guest].Replica = false, Solo, None
}

func TestNext(t *testing.T) {
	for name, c := range map[string]struct {
		guests string
		change func(*Pool, []*Rule)
		want   string
	}{
		"at rest":        {"ab8 bc8 ca8", func(*Pool, []*Rule) {}, ""},
		"a host is lost": {"ab8", func(p *Pool, _ []*Rule) { lose(p, 0, 1) }, "g0 gets a replica on c: it has no replica, and b is lost"},
		"it may be back": {"ab8", func(p *Pool, _ []*Rule) { lose(p, 0, 1); p.Hosts[1].Awaited = true }, ""},
		"old disks are preferred": {"ab8 cd8", func(p *Pool, _ []*Rule) {
			lose(p, 0, 1)
			p.Hosts[2].Memory *= 2
			p.Guests[0].Disk, p.Guests[0].Copies = gib, []Copy{{3, gib / 2, nil}}
		}, "g0 gets a replica on d: it has no replica, and b is lost"},
		"named storage is too small": {"ab8", func(p *Pool, _ []*Rule) {
			lose(p, 0, 1)
			p.Guests[0].Named, p.Hosts[2].Named, p.Hosts[3].Named = Storage{"bulk": 2 * gib}, Storage{"bulk": gib}, Storage{"bulk": 2 * gib}
		}, "g0 gets a replica on d: it has no replica, and b is lost"},
		"a network counts most": {"ab8", func(p *Pool, _ []*Rule) { lose(p, 0, 1); p.Guests[0].NoNetwork = Set{2: true} }, "g0 gets a replica on d: it has no replica, and b is lost"},
		"protection goes before server rooms and distance": {"ab8 cd8", func(p *Pool, r []*Rule) {
			lose(p, 0, 1)
			r[0].Rooms, r[0].Apart = 2, []string{"g1"}
		}, "g0 gets a replica on c: it has no replica, and b is lost"},
		"and not before labels":                {"ab8", func(p *Pool, r []*Rule) { lose(p, 0, 1); r[0].Labels = []string{"gold"} }, ""},
		"apart from a fixed guest":             {"ab8 ac8", func(_ *Pool, r []*Rule) { r[0].Apart, r[1] = []string{"g1"}, nil }, "g0 is switched over from a to b: it runs on a with g1"},
		"a large guest is no measure":          {"ab30 cd1", func(*Pool, []*Rule) {}, ""},
		"roles":                                {"ab1 ab1 ab1", func(*Pool, []*Rule) {}, "g0 is switched over from a to b: a runs more than b"},
		"what an operator has just done stays": {"ab1 ab1", func(p *Pool, _ []*Rule) { p.Guests[0].Cooldown, p.Guests[1].NoSwitchover = true, true }, ""},
		"a new host is used":                   {"ab8 bc8 ca8 ab8", func(p *Pool, _ []*Rule) { p.Guests[3].NoSwitchover = true }, "g0 has its replica moved from b to d: b has more than twice the memory utilization of d"},
		"but not at once":                      {"ab8 bc8 ca8 ab8", func(p *Pool, _ []*Rule) { p.Unsettled = true }, ""},
		"maintenance does not wait": {"ab8", func(p *Pool, _ []*Rule) {
			p.Unsettled, p.Hosts[1].ClosedReason, p.Hosts[1].Drain = true, "b is in maintenance", true
		}, "g0 has its replica moved from b to c: b is in maintenance"},
		"but for a replacement": {"ab8", func(p *Pool, _ []*Rule) {
			p.Replacing, p.Hosts[1].ClosedReason, p.Hosts[1].Drain = true, "b is in maintenance", true
		}, ""},
		"a replica returns to the backup host": {"ab8", func(p *Pool, _ []*Rule) { p.Guests[0].Pinned = Set{3: true} }, "g0 has its replica moved from b to d: its backup plan is pinned to d"},
		"not during its maintenance": {"ab8", func(p *Pool, _ []*Rule) {
			p.Guests[0].Pinned, p.Hosts[3].ClosedReason = Set{3: true}, "d is in maintenance"
		}, ""},
		"not into the primary's server room": {"ab8", func(p *Pool, r []*Rule) {
			p.Guests[0].Pinned, r[0].Rooms = Set{3: true}, 2
			p.Hosts[0].Room, p.Hosts[1].Room, p.Hosts[3].Room = "north", "south", "north"
		}, ""},
		"a new replica prefers the backup host": {"ab8", func(p *Pool, _ []*Rule) { lose(p, 0, 1); p.Guests[0].Pinned = Set{3: true} }, "g0 gets a replica on d: it has no replica, and b is lost"},
		"balancing leaves a replica on the backup host": {"ab8 bc8 ca8 ab8", func(p *Pool, _ []*Rule) {
			p.Guests[0].Pinned, p.Guests[2].Cooldown, p.Guests[3].NoSwitchover = Set{1: true}, true, true
		}, "g3 has its replica moved from b to d: b has more than twice the memory utilization of d"},
		"a stopped guest keeps its hosts, as a restore needs": {"ab8", func(p *Pool, _ []*Rule) {
			p.Guests[0].State, p.Guests[0].Pinned, p.Hosts[1].ClosedReason, p.Hosts[1].Drain = Stopped, Set{3: true}, "b is in maintenance", true
		}, ""},
		"a move is called off": {"ab8 cd8", func(p *Pool, _ []*Rule) { p.Guests[0].MovingTo, p.Guests[1].State = 2, Degraded }, "g0 keeps its replica on b: guest g1 has no replica"},
	} {
		p, rules := sketch([]int64{40, 40, 40, 40}, strings.Fields(c.guests)...)
		c.change(p, rules)
		p.Apply(rules)
		got := ""
		if s, due := Next(p); due {
			got = s.Guest + " " + s.Text() + ": " + s.Why
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestSentences(t *testing.T) {
	for want, change := range map[string]func(*Pool, []*Rule){
		"After the loss of any one host there is capacity for a new replica of each of its guests.":          func(*Pool, []*Rule) {},
		"If a is lost, 2 guests stay without a replica: placement only advises until `pollux placement on`.": func(p *Pool, _ []*Rule) { p.On = false },
		"If a is lost, guest g1 stays without a replica: one more host with 32 GiB for guests or 6 GiB more in each host would be enough.": func(p *Pool, _ []*Rule) {
			p.Hosts[2].Memory = 10 * gib
		},
		"If a is lost, 2 guests stay without a replica: not counting c; one more host with 32 GiB for guests would be enough.": func(p *Pool, _ []*Rule) { p.Hosts[2].ClosedReason = "maintenance" },
		"If a is lost, guest g0 stays without a replica: more hosts or memory alone would not help guest g0: unreachable or quarantined (a); excluded by its rule (c).": func(_ *Pool, r []*Rule) {
			r[0].Hosts = []string{"a", "b"}
		},
		"If a is lost, guest g0 stays without a replica: a fixed list has no other host; `pollux guest placement NAME pool` lets a guest use all.": func(_ *Pool, r []*Rule) { r[0] = nil },
		"If a is lost, the memory of c is overcommitted: 4 GiB more in each host would be enough.": func(p *Pool, r []*Rule) {
			p.Guests[0].Hosts, p.Guests[1].Hosts, p.Hosts[2].Memory, r[0], r[1] = []int{0, 1, 2}, []int{0, 1, 2}, 12*gib, nil, nil
		},
		"If b is lost, 2 guests stay without a replica: the others have no quorum without it.": func(p *Pool, _ []*Rule) { p.Hosts[1].NeededForQuorum = true },
	} {
		p, rules := sketch([]int64{32, 32, 32}, "ab8", "ba8")
		change(p, rules)
		p.Apply(rules)
		if got := NewForecast(p).Sentence; got != want {
			t.Errorf("\n got %s\nwant %s", got, want)
		}
	}
}

// A plan goes on where the next step ends, and changes nothing.
func TestPlan(t *testing.T) {
	made := func() *Pool {
		p, rules := sketch([]int64{40, 40, 40}, "ab8", "ab8")
		lose(p, 0, 1)
		lose(p, 1, 1)
		p.Hosts[1].Awaited = true
		p.Apply(rules)
		return p
	}
	p := made()
	plan := NewPlan(p)
	var got []string
	for _, s := range plan.Steps {
		got = append(got, s.Guest+" "+s.Text())
	}
	if want := []string{"g0 gets a replica on c", "g1 gets a replica on c", "g0 is switched over from a to c"}; !reflect.DeepEqual(got, want) || plan.More || len(plan.Waits) != 2 {
		t.Errorf("%+v", plan)
	}
	if NewForecast(p); !reflect.DeepEqual(p, made()) {
		t.Errorf("the pool was changed: %+v", p)
	}
}

func TestUnderWay(t *testing.T) {
	p, rules := sketch([]int64{40, 40, 40}, "ab8")
	p.Apply(rules)
	g := &p.Guests[0]
	for i, step := range []struct {
		change func()
		want   bool
	}{
		{func() {}, false},
		{func() { g.MovingTo = 2 }, true},
		{func() { g.State, g.Hosts, g.Replica, g.MovingTo = Solo, []int{0, 2}, None, None }, true},
		{func() { g.Ineligible = Set{2: true} }, false}, // that would be waited for without end
	} {
		if step.change(); UnderWay(p) != step.want {
			t.Errorf("%d: %v", i, !step.want)
		}
	}
}

func TestInstead(t *testing.T) {
	p, rules := sketch([]int64{40, 40, 16, 40}, "ab8", "cb8", "ba8")
	p.Apply(rules)
	instead := Replacements(p, 1, 2)
	// The second already has a copy there, and no capacity is left for the third.
	if got := []int{instead(0), instead(1), instead(2)}; !reflect.DeepEqual(got, []int{2, 3, 3}) {
		t.Errorf("%v", got)
	}
}

func TestRuleCheck(t *testing.T) {
	for want, r := range map[string]Rule{
		"":                     {Hosts: []string{"a", "b"}, Labels: []string{"ssd_1"}, Apart: []string{"other"}, Rooms: 2},
		"one host":             {Hosts: []string{"a"}},
		"a twice":              {Hosts: []string{"a", "a"}},
		"the limit is 16":      {Labels: make([]string, MaxLabels+1)},
		"label or server room": {Labels: []string{"North Wing"}},
		"from itself":          {Apart: []string{"g"}},
		"a guest's name":       {Apart: []string{""}},
		"not -1":               {Rooms: -1},
	} {
		if err := r.Check("g"); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", r, err, want)
		}
	}
}

// BenchmarkHundredHosts has 100 hosts and 2,000 guests, with and without spare capacity for a loss.
func BenchmarkHundredHosts(b *testing.B) {
	for name, spare := range map[string]int64{"roomy": 128, "full": 2} {
		r, p := rand.New(rand.NewPCG(1, 2)), &Pool{On: true}
		for h := range 100 {
			p.Hosts = append(p.Hosts, Host{Name: fmt.Sprintf("h%03d", h), Memory: spare * gib, Disk: 1 << 45, CPUs: 64, Responding: true})
		}
		var rules []*Rule
		for i := range 2000 {
			at := r.Perm(100)[:2]
			g := Guest{Name: fmt.Sprintf("g%04d", i), Memory: gib << r.IntN(6), Disk: 100 * gib, CPUs: 4, State: Protected, Hosts: at, Primary: at[0], Replica: at[1], MovingTo: None}
			p.Hosts[at[0]].Memory += g.Memory
			p.Hosts[at[1]].Memory += g.Memory
			p.Guests, rules = append(p.Guests, g), append(rules, &Rule{Apart: []string{fmt.Sprintf("g%04d", i^1)}[:max(0, 1-i%10)]})
		}
		p.Apply(rules)
		for what, do := range map[string]func(){"forecast": func() { NewForecast(p) }, "step": func() { Next(p) }, "plan": func() { NewPlan(p) }} {
			b.Run(name+"/"+what, func(b *testing.B) {
				for b.Loop() {
					do()
				}
			})
		}
	}
}
