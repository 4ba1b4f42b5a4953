package member

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

var wholePool = flag.Bool("pool.whole", false, "seven hosts and forty guests: `make pool`")

// hospital is a pool, and the operator who manages it with the command line.
type hospital struct {
	*testing.T
	pollux     string // the command line
	installed  string // the binary of guests' processes
	copies     int    // that a host has memory for
	witness    *machine
	hosts      map[string]*machine
	operations int    // that the person has given in this chapter
	seen       uint64 // the witness's last event of the chapter before
	bare       map[string]bool
}

func (h *hospital) host(m *machine) {
	n := int(m.cfg.Name[1] - '0')
	m.cfg.Placement = config.Placement{Room: []string{"north", "south"}[n%2], MemoryMiB: int64(h.copies) * 1374} // a guest of 700 MiB with its process and buffers
	m.cfg.Program = []string{h.installed}
	h.hosts[m.cfg.Name] = m
	h.hurry(m)
}

func (h *hospital) hurry(m *machine) {
	if !*wholePool {
		m.cfg.Timeouts.Standby = config.Duration(5 * time.Second)
	}
}

func (h *hospital) install() {
	h.Helper()
	b, err := os.ReadFile(os.Args[0])
	if err == nil {
		err = os.WriteFile(h.installed+".new", b, 0o755)
	}
	if err == nil {
		err = os.Rename(h.installed+".new", h.installed)
	}
	if err != nil {
		h.Fatal(err)
	}
}

// try runs a command, and returns its combined output.
func (h *hospital) try(line string) (string, error) {
	out, err := exec.CommandContext(h.Context(), h.pollux, append([]string{"--socket", h.witness.cfg.Socket()}, strings.Fields(line)...)...).CombinedOutput()
	return string(out), err
}

func (h *hospital) ask(line string) string {
	h.Helper()
	out, err := h.try(line)
	if err != nil {
		h.Fatalf("pollux %s: %v\n%s", line, err, out)
	}
	return out
}

func (h *hospital) operate(line string) string {
	h.Helper()
	h.operations++
	return h.ask(line)
}

// join adds a host, for which the operator requests a token.
func (h *hospital) join(name string) {
	h.operations++
	joinAs(h.T, h.hosts["h1"], name, "host", h.host)
}

// rests waits until nothing is due, and exactly these guests have no copy.
func (h *hospital) rests(away int, bare []string) (p *console.Placement, s *console.ClusterStatus) {
	h.Helper()
	for deadline := time.Now().Add(limit * time.Duration(1+len(h.hosts)/7)); ; time.Sleep(map[bool]time.Duration{true: time.Second, false: 100 * time.Millisecond}[*wholePool]) { // a poll
		var err error
		var without []string
		if s, err = h.witness.client.Status(h.Context()); err == nil {
			p, err = h.witness.client.Placement(h.Context())
			for _, g := range s.Guests {
				if g.State != "protected" || len(g.Spec.Hosts) != 2 || len(g.Processes) != 2 {
					without = append(without, g.Name)
				}
			}
		}
		if err == nil && len(p.Steps) == 0 && len(p.Waits) == min(len(bare), 1) && slices.Equal(without, bare) && s.Quorum.Tolerates > 0 && alive(s) == len(s.Members)-away &&
			len(slices.DeleteFunc(slices.Clone(p.Forecast.Hosts), func(l console.HostLoss) bool { return !l.Away })) == away {
			h.fits(s)
			return p, s
		}
		if time.Now().After(deadline) {
			h.Fatalf("%v were to have no copy, and %v have none (%v)\n%s\n%s", bare, without, err, h.ask("placement plan"), h.ask("status"))
		}
	}
}

// fits counts the processes on each host.
func (h *hospital) fits(s *console.ClusterStatus) {
	h.Helper()
	on := map[string]int{}
	for _, g := range s.Guests {
		for _, p := range g.Processes {
			if on[p.Host]++; on[p.Host] > h.copies {
				h.Fatalf("%s has more than %d copies", p.Host, h.copies)
			}
		}
	}
}

// lose cuts a host's power, and compares what follows with the forecast.
func (h *hospital) lose(name string, away int) (bare []string) {
	h.Helper()
	p, _ := h.rests(away-1, nil)
	bare = p.Forecast.Hosts[slices.IndexFunc(p.Forecast.Hosts, func(l console.HostLoss) bool { return l.Host == name })].Bare
	h.Logf("forecast: %s", p.Forecast.Sentence)
	h.hosts[name].stop()
	killAll(h.hosts[name])
	h.rests(away, bare)
	return bare
}

// chapter runs do, and checks its cost: the given number of operations and, if it was planned, no more than one guest
// without a copy at a time.
func (h *hospital) chapter(title string, operations int, planned bool, do func()) {
	h.Helper()
	began := time.Now()
	h.operations = 0
	do()
	events, err := h.witness.client.Events(h.Context(), 10000, "")
	if err != nil {
		h.Fatal(err)
	}
	slices.SortFunc(events, func(a, b console.Event) int { return int(a.Seq) - int(b.Seq) })
	steps, most := map[any]int{}, 0
	for _, e := range events {
		if e.Seq <= h.seen {
			continue
		}
		switch h.seen = e.Seq; {
		case e.Kind == "assignment" && e.Detail["mode"] == string(raftstate.Solo):
			h.bare[e.Guest] = true
			most = max(most, len(h.bare))
		case e.Kind == "assignment" && e.Detail["mode"] != nil:
			delete(h.bare, e.Guest)
		case e.Detail["what"] == "place":
			if steps[e.Detail["do"]]++; e.Actor != "placement" || e.Detail["reason"] == "" {
				h.Errorf("a step without its reason: %+v", e)
			}
		}
	}
	h.Logf("%s: %d operations; steps that the witness has taken: %v; at most %d guests without a copy; %.0f s", title, h.operations, steps, most, time.Since(began).Seconds())
	if h.operations != operations || planned && most > 1 {
		h.Errorf("%s: %d operations, want %d; %d guests were without a copy at once", title, h.operations, operations, most)
	}
}

// waitForOutput repeats a query until its output contains all of wants: a slow member may be missing from one answer.
func (h *hospital) waitForOutput(line string, wants ...string) {
	h.Helper()
	var out string
	for deadline := time.Now().Add(limit / 4); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) { // a poll
		if out, _ = h.try(line); !slices.ContainsFunc(wants, func(want string) bool { return !strings.Contains(out, want) }) {
			return
		}
	}
	h.checkContains(out, wants...)
}

func (h *hospital) checkContains(text string, wants ...string) {
	h.Helper()
	for _, want := range wants {
		if !strings.Contains(text, want) {
			h.Errorf("no %q in:\n%s", want, text)
		}
	}
}

// Years in the life of a pool: the operator issues one operation for each goal, and none for its consequences or for
// those of a fault.
func TestALifeOfAPool(t *testing.T) {
	if testing.Short() {
		t.Skip("under the race detector so many daemons starve each other, and the tests beside them")
	}
	// Not in parallel: it uses both CPUs of a small machine, and the clusters of concurrent tests would keep losing
	// their leaders.
	hosts, guests, copies := 5, 7, 4 // after one loss there is capacity for all, after two there is not
	if *wholePool {
		hosts, guests, copies = 7, 40, 14
	}
	dir := t.TempDir()
	h := &hospital{T: t, pollux: filepath.Join(dir, "pollux"), installed: filepath.Join(dir, "process"), copies: copies, hosts: map[string]*machine{}, bare: map[string]bool{}}
	if buildOutput, err := exec.CommandContext(t.Context(), "go", "build", "-o", h.pollux, "../cmd/pollux").CombinedOutput(); err != nil {
		t.Fatalf("build the command line: %v\n%s", err, buildOutput)
	}
	h.install()
	first := newMachine(t, "h1")
	h.host(first)
	if _, err := Init(first.cfg); err != nil {
		t.Fatal(err)
	}
	first.start()
	h.witness = joinAs(t, first, "w", "witness", h.hurry)
	for n := 2; n <= hosts; n++ {
		h.join(fmt.Sprint("h", n))
	}
	h.rests(0, nil)
	const machine = " --kernel builtin:ledger --disk size=1M --start --memory "

	h.chapter("create the guests", guests+1, false, func() {
		h.checkContains(h.operate("guest create dc1"+machine+"700M --rooms 2"), "guest dc1 stays without a replica: placement only advises until `pollux placement on`")
		h.operate("placement on --patience 1s")
		h.operate("guest create dc2" + machine + "700M --apart dc1")
		for n := 3; n <= guests; n++ {
			h.operate(fmt.Sprintf("guest create g%02d%s700M", n, machine))
		}
		p, s := h.rests(0, nil)
		dc1, dc2 := s.Guests[0], s.Guests[1]
		if !p.Forecast.Enough || len(p.Forecast.Broken) > 0 || dc1.Primary == dc2.Primary || h.hosts[dc1.Primary].cfg.Placement.Room == h.hosts[dc1.Replica].cfg.Placement.Room {
			t.Errorf("%+v\n%s", p, h.ask("status"))
		}
		h.waitForOutput("placement plan", "north", "enough capacity", "placement is on", "no pending steps")
		h.waitForOutput("status", "After the loss of any one host there is capacity for a new replica of each of its guests.")
		for line, want := range map[string]string{
			"guest create big" + machine + fmt.Sprint(2*copies, "G"):    "not enough memory (h1, ",
			"guest create odd" + machine + "1M --label gold":            "the rule (any host with gold) allows 0",
			"guest create odd" + machine + "1M --among h1,h9":           "h9, which is not a host",
			"guest create odd" + machine + "1M --net bridge=no-such-br": "no bridge",
			"guest create odd" + machine + "1M --hosts h1,h2 --rooms 2": "--hosts pins",
			"guest create dc1" + machine + "1M":                         "already",
			"guest placement dc1 pool --rooms 3":                        "1 or 2 server rooms",
			"placement on --patience 1ms":                               "between a second and a week",
		} {
			if out, err := h.try(line); err == nil || !strings.Contains(out, want) {
				t.Errorf("pollux %s: %v, %s; want %q", line, err, out, want)
			}
		}
		h.waitForOutput("host maintenance on h2 --dry-run", "gets a replica on another host of the pool")
	})
	h.chapter("lose a host", 0, false, func() {
		if bare := h.lose("h2", 1); bare != nil {
			t.Errorf("%v have no copy", bare)
		}
		h.waitForOutput("alarm list", "without a replica", "not counting h2", "would be enough")
	})
	h.chapter("lose a second one", 0, false, func() {
		if bare := h.lose("h3", 2); len(bare) < 2*guests-(hosts-2)*copies {
			t.Errorf("only %v have no copy, and there is no capacity for the others", bare)
		}
	})
	h.chapter("bring them back", 0, false, func() {
		h.hosts["h2"].start()
		h.hosts["h3"].start()
		if p, _ := h.rests(0, nil); !p.Forecast.Enough {
			t.Errorf("%+v", p)
		}
	})
	added, next := fmt.Sprint("h", hosts+1), fmt.Sprint("h", hosts+2)
	h.chapter("add a host", 1, true, func() {
		h.join(added)
		h.witness.eventually("the new host is used", func() bool {
			p, _ := h.rests(0, nil)
			return len(p.Forecast.Hosts) > hosts && p.Forecast.Hosts[hosts].TakenBytes > 0
		})
	})
	h.chapter("replace a host: its token, and the operation", 2, true, func() {
		h.join(next)
		h.hosts[next].catchesUp()
		h.witness.eventually("the new host is known", func() bool { _, err := h.try("member replace h4 " + next + " --dry-run"); return err == nil })
		h.checkContains(h.operate("member replace h4 "+next+" --yes"), "h4 is no longer a member")
		h.hosts["h4"].stop()
		delete(h.hosts, "h4")
		h.rests(0, nil)
	})
	h.chapter("upgrade all", 1, true, func() {
		h.install()
		upgraded := Program{Version: "next"}
		for _, m := range h.hosts { // what the package does on each machine
			m.stop()
			m.run = upgraded.RunHost
			m.start()
			m.catchesUp()
		}
		h.witness.stop()
		h.witness.run = upgraded.RunWitness
		h.witness.start()
		h.witness.eventually("all guests are known to be of the version before", func() bool {
			_, s := h.rests(0, nil)
			return !slices.ContainsFunc(s.Guests, func(g console.Guest) bool { return !g.Processes[0].Outdated || !g.Processes[1].Outdated })
		})
		h.operate("guest renew --all")
		_, s := h.rests(0, nil)
		if i := slices.IndexFunc(s.Guests, func(g console.Guest) bool { return g.Processes[0].Outdated || g.Processes[1].Outdated }); i >= 0 {
			t.Errorf("not renewed: %+v", s.Guests[i])
		}
	})

	// Who names a guest's hosts takes it out of the pool.
	_, s := h.rests(0, nil)
	h.ask("placement off")
	h.checkContains(h.ask("guest status dc1"), "in the pool: any host; in two server rooms")
	h.ask("guest hosts dc1 " + strings.Join(s.Guests[0].Spec.Hosts, ","))
	if out := h.ask("guest status dc1"); strings.Contains(out, "of the pool") {
		t.Errorf("%s", out)
	}
}
