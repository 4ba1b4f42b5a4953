package paircheck

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/lincheck"
	"github.com/pollux-ha/pollux/tools/qualify"
)

// answer is a check that did not pass: "failed pair.clock", and part of the observation or advice.
type answer struct{ what, wantText string }

// expect compares the checks that did not pass with the expected ones. Each must give advice.
func expect(t *testing.T, name string, checks []qualify.Check, want ...answer) {
	t.Helper()
	var got []string
	for _, c := range checks {
		what := string(c.Result)
		if c.Open {
			what = "open"
		}
		if c.Result != qualify.Passed {
			got = append(got, what+" "+c.ID)
		}
		if c.Seen == "" || c.ID == "" || c.Title == "" || (c.Result == qualify.Failed || c.Result == qualify.Warning || c.Open) && c.Advice == "" {
			t.Errorf("%s: something is missing in %+v", name, c)
		}
		for _, w := range want {
			if w.what == what+" "+c.ID && !strings.Contains(c.Seen+" "+c.Advice, w.wantText) {
				t.Errorf("%s: %q, %q: does not contain %q", name, c.Seen, c.Advice, w.wantText)
			}
		}
	}
	var wanted []string
	for _, w := range want {
		wanted = append(wanted, w.what)
	}
	if !slices.Equal(got, wanted) {
		t.Errorf("%s: %v, want %v", name, got, wanted)
	}
}

func TestMembers(t *testing.T) {
	status := func(change func(*console.ClusterStatus)) *console.ClusterStatus {
		s := &console.ClusterStatus{
			Host: "a", Role: "host", Quorum: console.Quorum{Voters: 3, Reachable: 3, Needed: 2, Tolerates: 1, Healthy: true},
			Members: []console.Member{{Name: "a", Role: "host", Version: "2"}, {Name: "b", Role: "host", Version: "2"}, {Name: "w", Role: "witness", Version: "2"}},
		}
		change(s)
		return s
	}
	out := []raftstate.Quarantine{{Host: "b", Kind: raftstate.QuarantineFlapping, Reason: "it has lost guests"}, {Host: "c", Kind: raftstate.QuarantineFlapping}}
	for _, c := range []struct {
		name   string
		out    []raftstate.Quarantine
		change func(*console.ClusterStatus)
		want   []answer
	}{
		{"two hosts and a witness", out[1:], func(*console.ClusterStatus) {}, nil},
		{"no witness", nil, func(s *console.ClusterStatus) { s.Members, s.Quorum.Tolerates = s.Members[:2], 0 }, []answer{{"failed pair.members", "--role witness"}}},
		{"a third host instead of it", nil, func(s *console.ClusterStatus) { s.Members[2].Role = "host" }, []answer{{"warning pair.members", "an election"}}},
		{"one voter is away", nil, func(s *console.ClusterStatus) { s.Quorum.Reachable, s.Quorum.Tolerates = 2, 0 }, []answer{{"failed pair.members", "2 of 3"}}},
		{"no majority", nil, func(s *console.ClusterStatus) { s.Quorum = console.Quorum{Voters: 3, Reachable: 1, Needed: 2} }, []answer{{"failed pair.members", "no quorum"}}},
		{"an old witness", nil, func(s *console.ClusterStatus) { s.Members[2].Version = "1" }, []answer{{"failed pair.versions", "a 2, b 2, w 1"}}},
		{"a host that flaps", out, func(*console.ClusterStatus) {}, []answer{{"failed pair.kept-out", "pollux member reset b"}}},
	} {
		expect(t, c.name, evaluateMembers(status(c.change), c.out, "a", "b"), c.want...)
	}
}

func TestWhichHost(t *testing.T) {
	s := &console.ClusterStatus{Host: "a", Role: "host", Members: []console.Member{{Name: "a", Role: "host"}, {Name: "b", Role: "host"}, {Name: "w", Role: "witness"}}}
	alone := *s
	alone.Members = s.Members[:1]
	witness := *s
	witness.Host, witness.Role = "w", "witness"
	for _, c := range []struct {
		s        *console.ClusterStatus
		with     string
		code     console.Code
		wantText string
	}{
		{s, "b", "", ""}, {s, "a", console.CodeInvalid, "is this host"}, {s, "w", console.CodeInvalid, "choose from [b]"}, {s, "c", console.CodeInvalid, "choose from [b]"},
		{&alone, "b", console.CodeInvalid, "the only host"}, {&witness, "b", console.CodeRefused, "on one of the two hosts"},
	} {
		err := checkPeer(c.s, c.with)
		if c.code == "" && err == nil {
			continue
		}
		if !errors.Is(err, &console.Error{Code: c.code}) || !strings.Contains(err.Error(), c.wantText) {
			t.Errorf("%s with %s: %v", c.s.Host, c.with, err)
		}
	}
}

func TestCPUs(t *testing.T) {
	no := errors.New("refused: b lacks avx512f")
	all := func(change func(map[string]*policy)) []policy {
		by := map[string]*policy{}
		var list []policy
		for _, name := range []string{"pair", "host", "x86-64-v2", "x86-64-v3", "x86-64-v4"} {
			by[name] = &policy{name: name}
		}
		change(by)
		for _, name := range []string{"pair", "host", "x86-64-v2", "x86-64-v3", "x86-64-v4"} {
			list = append(list, *by[name])
		}
		return list
	}
	s := func(microcode string) *console.ClusterStatus {
		cpu := func(m string) *console.CPU { return &console.CPU{Kernel: "6.12.1", Microcode: m} }
		return &console.ClusterStatus{Members: []console.Member{{Name: "a", CPU: cpu("0x1")}, {Name: "b", CPU: cpu(microcode)}, {Name: "w"}}}
	}
	older := func(p map[string]*policy) {
		p["host"].both = errors.New("refused: no CPU model fits: b lacks avx512f; --cpu pair gives the guest what all its hosts have")
		p["host"].back = errors.New("refused: no CPU model fits: a lacks virt_ssbd")
		p["x86-64-v4"].there, p["x86-64-v4"].both, p["x86-64-v4"].back = no, no, no
	}
	for _, c := range []struct {
		name      string
		microcode string
		policies  []policy
		want      []answer
	}{
		{"two of a kind", "0x1", all(func(map[string]*policy) {}), nil},
		{"neither has AVX-512", "0x1", all(func(p map[string]*policy) {
			p["x86-64-v4"].here, p["x86-64-v4"].there, p["x86-64-v4"].both, p["x86-64-v4"].back = no, no, no, no
		}), nil},
		{"an older one", "0x1", all(older), []answer{{"warning pair.cpu.host", "to guests: b lacks avx512f; a lacks virt_ssbd"}, {"warning pair.cpu.level", "x86-64-v4 is supported only by a"}}},
		{"an older microcode", "0x0", all(func(map[string]*policy) {}), []answer{{"warning pair.cpu.kernel", "microcode 0x1 and 0x0"}}},
		{"another maker", "0x1", all(func(p map[string]*policy) { older(p); p["pair"].both = no }), []answer{{"failed pair.cpu", "CPUs from the same vendor"}}},
	} {
		expect(t, c.name, evaluateCPUs(s(c.microcode), "a", "b", c.policies), c.want...)
	}
}

// host is a survey of a good one.
func host(name string, change ...func(*console.Survey)) *console.Survey {
	s := &console.Survey{
		Host: name, MemoryBytes: 64 << 30, MemoryAvailableBytes: 20 << 30, StateDir: "/var/lib/pollux", StateDevice: "sda2", StateFreeBytes: 100 << 30,
		Flush: hostinfo.Times{P50: 0.4, Worst: 3, Samples: 60}, SilenceMs: 100, Synchronized: true,
		Networks: []hostinfo.Network{{Name: "lan", Bridge: "br0", MTU: 1500}, {Name: "br0", Bridge: "br0", MTU: 1500}},
		Links:    []hostinfo.Link{{Address: "10.1.0.1", Interface: "eth1", MTU: 9000}, {Address: "10.2.0.1", Interface: "eth2", MTU: 9000}},
		Clock:    &hostinfo.Clock{AheadMs: 0.2, WithinMs: 0.1},
	}
	for _, f := range change {
		f(s)
	}
	return s
}

func TestKVM(t *testing.T) {
	none := func(s *console.Survey) { s.NoGuests = "open /dev/kvm: no such file or directory" }
	expect(t, "on both", evaluateKVM(host("a"), host("b")))
	expect(t, "not on one", evaluateKVM(host("a"), host("b", none)), answer{"failed pair.kvm", "/dev/kvm: no such file"}, answer{"skipped pair.cpu", "KVM"})
	expect(t, "on neither", evaluateKVM(host("a", none), host("b", none)), answer{"failed pair.kvm", ""}, answer{"failed pair.kvm", ""}, answer{"skipped pair.cpu", "KVM"})
	if c := evaluateKVM(host("a"), host("b", none))[0]; c.Machine != "b" || !strings.Contains(c.Advice, "daemon on b") {
		t.Errorf("%+v does not name b", c)
	}
}

func TestClocks(t *testing.T) {
	for _, c := range []struct {
		name  string
		clock hostinfo.Clock
		want  []answer
	}{
		{"good ones", hostinfo.Clock{AheadMs: -0.4, WithinMs: 0.2}, nil},
		{"a little off", hostinfo.Clock{AheadMs: 300, WithinMs: 1}, []answer{{"warning pair.clock", "clock of b is 300 ms ahead of that of a"}}},
		{"an hour off", hostinfo.Clock{AheadMs: -3_599_000, WithinMs: 1}, []answer{{"failed pair.clock", "1.0 h behind"}}},
		{"some minutes off", hostinfo.Clock{AheadMs: 299_000, WithinMs: 1}, []answer{{"failed pair.clock", "5 min ahead of"}}},
		{"nobody can tell", hostinfo.Clock{AheadMs: 1500, WithinMs: 1490}, nil},
	} {
		expect(t, c.name, evaluateClocks(host("a"), host("b", func(s *console.Survey) { s.Clock = &c.clock })), c.want...)
	}
	expect(t, "without a time service", evaluateClocks(host("a", func(s *console.Survey) { s.Synchronized = false }), host("b")), answer{"warning pair.clock.kept", "not synchronized on a"})

	const minute = 60_000_000_000
	for _, c := range []struct {
		name   string
		faster float64 // ppm
		within float64 // ms
		want   []answer
	}{
		{"good ones", 30, 0.1, nil}, {"a wrong rate", -180, 0.1, []answer{{"warning pair.clock.rate", "slower"}}},
		{"a very wrong one", 700, 0.1, []answer{{"failed pair.clock.rate", "700.0 ppm faster"}}}, {"nobody can tell", 700, 10, []answer{{"skipped pair.clock.rate", "ppm"}}},
	} {
		last := hostinfo.Clock{WithinMs: c.within, HereNs: minute, ThereNs: minute + int64(c.faster*minute/1e6)}
		expect(t, c.name, []qualify.Check{evaluateClockRate("a", "b", &hostinfo.Clock{WithinMs: c.within}, &last)}, c.want...)
	}
}

func TestDisksAndSpace(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*console.Survey)
		want   []answer
	}{
		{"a good host", func(*console.Survey) {}, nil},
		{"a disk that turns", func(s *console.Survey) { s.Flush.P50 = 17 }, []answer{{"warning pair.disk", "17 ms"}}},
		{"a busy disk", func(s *console.Survey) { s.Flush.P50, s.Flush.Worst = 140, 900 }, []answer{{"failed pair.disk", "(sda2) is durable after 140 ms, 900 ms at worst"}}},
		{"one that stops", func(s *console.Survey) { s.Flush.Worst = 2000 }, []answer{{"failed pair.disk", "2.0 s at worst"}}},
		{"a read-only one", func(s *console.Survey) { s.Problem = "read-only file system" }, []answer{{"failed pair.disk", "read-only"}}},
		{"a full disk", func(s *console.Survey) { s.StateFreeBytes = 100 << 20 }, []answer{{"open pair.disk.room", "100 MiB"}}},
		{"no memory", func(s *console.Survey) { s.MemoryAvailableBytes = 1 << 30 }, []answer{{"open pair.memory", "Move a guest away"}}},
	} {
		h := host("b", c.change)
		expect(t, c.name, slices.Concat(evaluateDisks(host("a"), h), evaluateCapacity(host("a"), h)), c.want...)
	}
}

func TestLinks(t *testing.T) {
	good := console.LinkGauge{
		From: "10.1.0.1", To: "10.1.0.2", RoundTrip: hostinfo.Times{P50: 0.1, Worst: 2, Samples: 200}, PacketBytes: 9000, MTU: 9000, OutBytes: 1.1e9, InBytes: 1.1e9,
	}
	with := func(change func(*console.LinkGauge)) *console.LinkGauge {
		g := good
		change(&g)
		return &g
	}
	for _, c := range []struct {
		name string
		g    *console.LinkGauge
		want []answer
	}{
		{"a good one", with(func(*console.LinkGauge) {}), nil},
		{"a cut one", with(func(g *console.LinkGauge) { g.Problem = "nothing arrives: i/o timeout" }), []answer{{"failed pair.link", "eth1 of a and eth1 of b"}}},
		{"the second one is cut", with(func(g *console.LinkGauge) { g.Link, g.Problem = 1, "nothing arrives" }), []answer{{"failed pair.link", "eth2 of a"}}},
		{"a switch without jumbo frames", with(func(g *console.LinkGauge) { g.PacketBytes = 1496 }), []answer{{"failed pair.link.mtu", "larger than 1496 bytes are dropped in transit"}}},
		{"over another link", with(func(g *console.LinkGauge) { g.By = "10.2.0.1" }), []answer{{"failed pair.link", "is routed through 10.2.0.1"}}},
		{"to another town", with(func(g *console.LinkGauge) { g.RoundTrip.P50 = 4 }), []answer{{"warning pair.link.round-trip", "4 ms"}}},
		{"to another continent", with(func(g *console.LinkGauge) { g.RoundTrip.P50 = 90 }), []answer{{"failed pair.link.round-trip", "timeouts.silence"}}},
		{"100 Mbit/s back", with(func(g *console.LinkGauge) { g.InBytes = 11e6 }), []answer{{"warning pair.link.rate", "11 MB/s inbound"}}},
	} {
		expect(t, c.name, evaluateLink(host("a"), host("b"), c.g), c.want...)
	}
	jumbo := host("b", func(s *console.Survey) { s.Links[0].MTU = 1500 })
	expect(t, "unequal ends", evaluateLink(host("a"), jumbo, with(func(g *console.LinkGauge) { g.MTU, g.PacketBytes = 1500, 1500 })), answer{"warning pair.link.mtu", "9000 bytes at a, 1500 at b"})

	one := func(s *console.Survey) { s.Links = s.Links[:1] }
	expect(t, "two links", evaluateLinks(host("a"), host("b"), []console.LinkGauge{good, good}))
	expect(t, "one link", evaluateLinks(host("a", one), host("b", one), []console.LinkGauge{good}), answer{"warning pair.links", "only one link"})
	expect(t, "not as many", evaluateLinks(host("a"), host("b", one), []console.LinkGauge{good}), answer{"failed pair.links", "a has 2 replication links, b 1"})
}

func TestNetwork(t *testing.T) {
	lan := func(n ...hostinfo.Network) func(*console.Survey) { return func(s *console.Survey) { s.Networks = n } }
	br0, br1 := hostinfo.Network{Name: "br0", Bridge: "br0", MTU: 1500}, hostinfo.Network{Name: "br1", Bridge: "br1", MTU: 1500}
	for _, c := range []struct {
		name   string
		a, b   *console.Survey
		wanted string
		used   []string
		is     string
		want   []answer
	}{
		{"a named one", host("a"), host("b"), "", nil, "lan", nil},
		{"that of the guests", host("a", lan(br0, br1)), host("b", lan(br0, br1)), "", []string{"br1"}, "br1", nil},
		{"one that leads out", host("a", lan(hostinfo.Network{Name: "br0", Bridge: "br0", MTU: 1500, Cut: "the bridge has no uplink"}, br1)), host("b", lan(br0, br1)), "", nil, "br1", nil},
		{"the wanted one", host("a", lan(br0, br1)), host("b", lan(br0, br1)), "br1", []string{"br0"}, "br1", nil},
		{"no carrier", host("a", lan(br0)), host("b", lan(hostinfo.Network{Name: "br0", Bridge: "br0", MTU: 1500, Cut: "no carrier on eth0"})), "", nil, "br0",
			[]answer{{"warning pair.bridge", "br0 of b: no carrier on eth0"}}},
		{"another MTU", host("a", lan(br0)), host("b", lan(hostinfo.Network{Name: "br0", Bridge: "br0", MTU: 9000})), "", nil, "br0", []answer{{"warning pair.bridge", "1500 on a and 9000 on b"}}},
		{"none in common", host("a", lan(br0)), host("b", lan(br1)), "", nil, "", []answer{{"failed pair.bridge", "b has no bridge br0"}}},
		{"none at all", host("a", lan()), host("b", lan()), "", nil, "", []answer{{"failed pair.bridge", "[bridges]"}}},
		{"a wrong name in the configuration", host("a"), host("b", lan(hostinfo.Network{Name: "lan", Bridge: "br7", Missing: true}, br0)), "lan", nil, "",
			[]answer{{"failed pair.bridge", "b has no bridge br7, which is configured as lan"}}},
	} {
		n, checks := evaluateNetwork(c.a, c.b, c.wanted, c.used)
		if n.Name != c.is {
			t.Errorf("%s: %q is chosen, want %q", c.name, n.Name, c.is)
		}
		expect(t, c.name, checks, c.want...)
	}
}

func TestFailovers(t *testing.T) {
	rounds := func(phase string, silent ...float64) (all []round) {
		for _, ms := range silent {
			all = append(all, round{silentMs: ms, phasesMs: map[string]float64{phase: ms * 0.8}})
		}
		return all
	}
	ask := question("takeover.killed", "Process killed")
	for _, c := range []struct {
		name   string
		rounds []round
		want   []answer
	}{
		{"quick", rounds("decide", 20, 22, 29, 25, 300), nil},
		{"a slow decision", rounds("decide", 80, 90, 85, 20, 300), []answer{{"warning takeover.killed", "fast flushes"}}},
		{"a slow host", rounds("activate", 80, 90, 85), []answer{{"warning takeover.killed", "CPU load"}}},
		{"for no known reason", []round{{silentMs: 80}}, []answer{{"warning takeover.killed", "CPU load"}}},
	} {
		check := evaluateFailover(ask, 30, c.rounds)
		expect(t, c.name, []qualify.Check{check}, c.want...)
		if f := check.Figures[0]; f.Samples != len(c.rounds) || (f.Worst != nil) != (len(c.rounds) > 1) || c.name == "quick" && *f.Worst != 300 || f.MeetsTarget() != (c.want == nil) {
			t.Errorf("%s: %+v", c.name, f)
		}
	}
}

// A command that was lost on a busy network is not a failed failover.
func TestCommandsGetLost(t *testing.T) {
	ask := question("takeover.killed", "Process killed")
	for _, c := range []struct {
		err  error
		want answer
	}{
		{fmt.Errorf("%w on b: it takes Linux 6.6", errUnsupported), answer{"skipped takeover.killed", "on b"}},
		{fmt.Errorf("%w: connection reset by peer", errRequestUnconfirmed), answer{"open takeover.killed", "2 of 5: the hosts' daemons did not respond in time"}},
		{errors.New("timed out after 1m0s waiting until the other host had taken over"), answer{"failed takeover.killed", "pollux events --guest g"}},
	} {
		expect(t, c.err.Error(), []qualify.Check{evaluateMissed(ask, "g", "2 of 5", c.err)}, c.want)
	}

	for _, c := range []struct {
		code  console.Code
		given int
	}{{console.CodeUnavailable, 2}, {console.CodeFailed, 1}, {console.CodeRefused, 1}} {
		given := 0
		err := (&testRun{}).withRetry(t.Context(), func() error {
			if given++; given > 1 {
				return nil
			}
			return console.Errorf(c.code, "connection reset by peer")
		})
		if given != c.given || (err == nil) != (c.given > 1) {
			t.Errorf("after %q the command was sent %d times: %v", c.code, given, err)
		}
	}
}

func TestHistory(t *testing.T) {
	good := lincheck.Report{Operations: 9000, Acknowledged: 4000, Linearizable: lincheck.Linearizable}
	with := func(change func(*seen)) seen {
		s := seen{report: good}
		change(&s)
		return s
	}
	for _, c := range []struct {
		name string
		s    seen
		want []answer
	}{
		{"nothing", with(func(*seen) {}), nil},
		{"a lost write", with(func(s *seen) {
			s.report.LostWrites, s.report.Linearizable, s.report.Findings = 1, lincheck.NotLinearizable, []string{"key x"}
		}), []answer{{"failed takeover.history", "1 acknowledged writes lost"}}},
		{"a reset", with(func(s *seen) { s.resets = 2 }), []answer{{"failed takeover.history", "No write was lost"}}},
		{"a request without a reply", with(func(s *seen) { s.stuck = true }), []answer{{"failed takeover.history", "never received a reply"}}},
		{"not read again", with(func(s *seen) { s.verifyErr = errors.New("no route") }), []answer{{"open takeover.history", "no route"}}},
		{"out of time", with(func(s *seen) { s.report.Linearizable = lincheck.Undecided }), []answer{{"warning takeover.history", "fewer --rounds"}}},
	} {
		expect(t, c.name, []qualify.Check{evaluateHistory(c.s)}, c.want...)
	}
}

func TestBusy(t *testing.T) {
	g := func(name, state string, hosts ...string) console.Guest {
		spec := raftstate.Spec{Hosts: hosts, Kernel: "builtin:ledger", Test: true}
		return console.Guest{Name: name, State: state, Spec: spec, Assignment: raftstate.Assignment{Guest: name, Spec: spec}}
	}
	old := console.NewTrialName()
	for _, c := range []struct {
		g        console.Guest
		wantText string
	}{
		{g("ehr", "protected", "a", "b"), ""}, {g("ehr", "solo", "a", "b"), ""}, {g("ehr", "syncing", "c", "d"), ""},
		{g("ehr", "syncing", "b", "c"), "ehr is synchronizing"}, {g(old, "stopping", "a", "b"), fmt.Sprintf("%s from another", old)},
	} {
		if got := busyReason([]console.Guest{c.g}, "a", "b"); c.wantText == "" && got != "" || !strings.Contains(got, c.wantText) {
			t.Errorf("%s, %s on %v: %q", c.g.Name, c.g.State, c.g.Spec.Hosts, got)
		}
	}
}
