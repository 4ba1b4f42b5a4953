package pair

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tests/sim"
	"github.com/pollux-ha/pollux/tests/sim/eventtrace"
)

// modelled are the incidents of tests/sim (sim.Incidents) as the drivers live through them.
var modelled = map[string]func(p, r *process){
	"nothing":                            func(_, _ *process) {},
	"connections are reset":              func(p, _ *process) { p.w.net.breakAll() },
	"the primary is killed":              func(p, _ *process) { p.host.killAll() },
	"the replica is killed":              func(_, r *process) { r.host.killAll() },
	"the primary's host loses power":     func(p, _ *process) { p.host.outage() },
	"the replica's host loses power":     func(_, r *process) { r.host.outage() },
	"the primary stands still":           func(p, _ *process) { p.stand(sim.Outage) },
	"the replica stands still":           func(_, r *process) { r.stand(sim.Outage) },
	"a switchover is requested":          func(p, _ *process) { p.switchover() },
	"the primary has a fault":            func(p, _ *process) { p.roles.Engine().Fault(raftstate.CauseHost, "a fault") },
	"the replica is shed":                func(p, _ *process) { p.roles.Engine().Release() },
	"the guest switches itself off":      func(p, _ *process) { p.roles.Engine().PowerOff(raftstate.CausePoweroff, "by itself") },
	"the guest is killed":                func(p, _ *process) { p.roles.Engine().Kill("on request") },
	"a page of the primary's is damaged": func(p, _ *process) { p.m.hurt(0) },
	"a page of the replica's is damaged": func(_, r *process) { r.m.lose(0) },
}

// outage has the host's power go, and come back.
func (h *host) outage() {
	h.mu.Lock()
	h.dark = sim.Outage
	h.mu.Unlock()
	h.volume().Cut()
	h.nudge()
}

var measure = flag.Int("pair.measure", 0, "of how many schedules the CPU time is measured, beside 100 times as many of the simulation")

// TestModelsAreInStep runs the drivers and the simulation's models of them through the same incidents. Both must give
// the state machines the same events, in the same order. The test builds its own binary, in which the cores report
// those events.
func TestModelsAreInStep(t *testing.T) {
	t.Setenv("TMPDIR", "/dev/shm")
	s := newStage(t)
	const built = "POLLUX_EVENT_TRACE"
	if os.Getenv(built) == "" {
		cmd := exec.CommandContext(t.Context(), eventtrace.Build(t, "../..", "./tests/pair"), "-test.run=^"+t.Name()+"$", "-test.v", fmt.Sprint("-pair.measure=", *measure))
		cmd.Env = append(os.Environ(), built+"=1")
		out, err := cmd.CombinedOutput()
		if t.Logf("%s", out); err != nil {
			t.Error(err)
		}
		return
	}
	if got := slices.Sorted(maps.Keys(modelled)); !slices.Equal(got, sim.Incidents()) {
		t.Fatalf("the drivers live through %q, the models through %q", got, sim.Incidents())
	}
	if *measure > 0 {
		costs(t, "the drivers", *measure, func(seed uint64) { s.run(t, seed, plan(seed), false) })
		costs(t, "the models", 100**measure, func(seed uint64) { _ = sim.NewWorld(sim.NewPlan(seed), nil, false).Run() })
		return
	}
	// An apparent difference after a few runs must persist after many, so that chance cannot cause one.
	const few, many, seeds = 2, 16, 50
	for _, name := range sim.Incidents() {
		var drivers, models []*eventtrace.Log
		for seed := range uint64(seeds) {
			l := eventtrace.Record()
			if err := sim.Live(name, seed, l.Begin); err != nil {
				t.Fatalf("%s: seed %d: %v", name, seed, err)
			}
			models = append(models, l)
		}
		for seed := uint64(0); seed < few || seed < many && len(eventtrace.Compare(drivers, models)) > 0; seed++ {
			l := eventtrace.Record()
			if w := s.incident(t, seed, modelled[name], l); w.failed != nil {
				t.Errorf("%s: %s: %s\n%s", name, w.failed.rule, w.failed.what, w.traceTail(60))
			}
			drivers = append(drivers, l)
		}
		if all := eventtrace.Compare(drivers, models); len(all) > 0 {
			t.Errorf("%s:\n%s\nThe drivers give the decisions\n%vand the models\n%v", name, strings.Join(all, "\n"), drivers[0], models[0])
		}
	}
}

// costs measures the CPU time that schedules take, and their number of events.
func costs(t *testing.T, who string, schedules int, live func(seed uint64)) {
	t.Helper()
	used := func() time.Duration {
		var r syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &r); err != nil {
			t.Fatal(err)
		}
		return time.Duration(r.Utime.Nano() + r.Stime.Nano())
	}
	eventtrace.Stop()
	before, events := used(), eventtrace.Events()
	for seed := range uint64(schedules) {
		live(seed + 1)
	}
	took, n := used()-before, eventtrace.Events()-events
	t.Logf("%s: %d schedules with %d events each; a schedule takes %v of CPU time, an event %v", who, schedules, n/int64(schedules), took/time.Duration(schedules), took/time.Duration(n))
}

// incident has a protected guest live through one incident while nothing else goes wrong.
func (s stage) incident(t *testing.T, seed uint64, do func(p, r *process), l *eventtrace.Log) (w *world) {
	t.Helper()
	synctest.Test(t, func(*testing.T) {
		w = newWorld(seed, s.fs, s.dir)
		w.quiet, w.hurts, w.startsMirrored = true, true, true
		for _, name := range w.names {
			w.hosts[name].hurt.Store(true)
		}
		w.create()
		for _, name := range w.names {
			w.undo.Go(w.hosts[name].run)
		}
		w.undo.Go(w.guest)
		w.respite()
		w.sleep(sim.Outage) // a mirrored start needs the disks' first common base, which takes a second
		a := w.assignment()
		l.Begin()
		do(w.process(a.Primary), w.process(a.Replica))
		for _, p := range w.all() {
			if p.dead() { // what is left of it goes on for a while
				l.Ends(p.processID)
			}
		}
		w.sleep(sim.Outage + silence)
		if w.assignment().Mode == raftstate.Stopped {
			w.commit(raftstate.Command{Kind: raftstate.SetDesired, Guest: guestName, Desired: raftstate.DesiredRunning}, nil)
		}
		w.respite()
		w.sleep(silence)
		eventtrace.Stop()
		close(w.calm)
		w.end()
	})
	return w
}
