package scenario

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/lab"
)

// upkeepSettings have a drill's command that PostgreSQL itself must answer, not only the guest's kernel: it asks whether the server speaks TLS.
var upkeepSettings = map[string]any{"drills": map[string]any{"commands": map[string][]string{
	"postgres": {"/bin/sh", "-c", `printf '\000\000\000\010\004\322\026\057' | nc $POLLUX_ADDRESS 5432 | grep -q '^[SN]'`},
}}}

// What the manual has an operator do to a guest over the years, while its database serves clients, and with a host that loses power in the middle.
// Each step is a test of its own, which runs also after one that has failed.
func TestUpkeep(t *testing.T) {
	s := newStage(t, options{upkeep: true, memory: 256})
	for _, step := range upkeep {
		s.part(t, step.name, step.run)
	}
}

var upkeep = []struct {
	name string
	run  func(*stage)
}{
	{"drill", (*stage).drill},
	{"grow", (*stage).grow},
	{"add", (*stage).addDisk},
	{"card", (*stage).moveNIC},
	{"backup", (*stage).backUp},
	{"restore", (*stage).restore},
	{"snapshot", (*stage).snapshot},
	{"clone", (*stage).clone},
	{"site", (*stage).secondSite}, // the last one: the first site stays off
}

// part runs a subtest of t, from where tests begin.
func (s *stage) part(t *testing.T, name string, run func(*stage)) {
	t.Run(name, func(part *testing.T) {
		s.T = part
		part.Cleanup(func() { s.T = t })
		defer s.explain()
		s.again()
		// After a revert with memory, or a test that has failed, the server has sessions whose client is gone. Their transactions hold locks.
		s.eventually("no session of an earlier load is left", func(ctx context.Context) error {
			_, err := s.query(ctx, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'pgbench'")
			return err
		})
		run(s)
	})
}

// onHost runs a shell script on a host, and inGuest one in the guest. They have to succeed.
func (s *stage) onHost(h *lab.Host, script string) string {
	s.Helper()
	out, err := h.Exec(s.Context(), "sh", "-c", script)
	s.must(fmt.Sprintf("%s# %s\n%s", h.Name, script, strings.TrimSpace(out)), err)
	return strings.TrimSpace(out)
}

func (s *stage) inGuest(script string) string {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), waitTimeout)
	defer cancel()
	out, err := s.ssh(ctx, script)
	s.must(fmt.Sprintf("guest# %s\n%s", script, strings.TrimSpace(out)), err)
	return strings.TrimSpace(out)
}

func (s *stage) status() *console.Guest {
	s.Helper()
	g, err := s.cluster.Status(s.Context(), guestName)
	if err != nil {
		s.Fatal(err)
	}
	return g
}

// stillProtected checks that the guest has kept the protection that it had.
func (s *stage) stillProtected(before *console.Guest) {
	s.Helper()
	if g := s.status(); g.Term != before.Term {
		s.Errorf("the guest was protected in term %d, and is %s in term %d", before.Term, g.State, g.Term)
	}
}

// busy starts a load, and returns once it is under way.
func (s *stage) busy() *load {
	s.Helper()
	l := s.startLoad()
	l.more(clients)
	return l
}

// unharmed ends a load that must have kept its original connections, and must find all that was acknowledged to it.
func (l *load) unharmed() {
	l.s.Helper()
	l.more(clients)
	l.end()
	l.check(l.s.Context())
}

func (s *stage) drillArgs(probes ...string) []string {
	args := []string{"guest", "drill", guestName, "--address", s.address + "/24", "--timeout", "6h"} // the witness counts it by its clock, from a time of the host's
	for _, p := range probes {
		args = append(args, "--probe", p)
	}
	return args
}

// A drill passes. During the next one the replica has to take over, while its fork runs.
func (s *stage) drill() {
	l, before := s.busy(), s.status()
	s.pollux(append(s.drillArgs("tcp:5432", "command:postgres"), "--compare", "2s")...)
	s.stillProtected(before)
	primary, replica := s.hosts()
	passed := s.status().Drill.Last.ID
	probing := func(g *console.Guest) bool {
		return g.Drill.Last.ID != passed && g.Drill.Last.State == drill.Probing && len(g.Drill.Last.AnswerSeconds) > 0
	}
	// Nothing listens on the second port, so this drill goes on.
	if code := s.cutIn(primary, probing, s.drillArgs("tcp:5432", "tcp:5433")...); code != exitBrokenOff {
		s.Errorf("the exit code is %d, not that of a drill that was broken off", code)
	}
	s.runsOn(replica)
	l.unharmed()
}

// wallClocks is by how much the clocks of two lab hosts may differ: each is set to the second when its host starts, and drifts.
const wallClocks = 4 * time.Second

// A guest that is suspended under load goes on where its replica was, with its connections and the right time. Its hosts' clocks have to be right for that.
func TestSuspend(t *testing.T) {
	s := newStage(t, options{realTime: true})
	s.databaseUp()
	c := s.startClock()
	l := s.busy()
	_, other := s.hosts()
	before := quickest(c.more(10), 10)
	s.pollux("guest", "suspend", guestName, "--wait", "10m")
	suspended := time.Now()
	s.eventually("both hosts have saved it, and a clock that stood still would show", func(context.Context) error {
		if g := s.status(); len(g.Processes) > 0 || time.Since(suspended) < 3*wallClocks {
			return fmt.Errorf("it is %s (%s)", g.State, g.Detail)
		}
		return nil
	})
	s.pollux("guest", "resume", guestName, "--host", other.Name, "--wait", "10m")
	if now, _ := s.hosts(); now != other {
		s.Errorf("%s has resumed the guest", now.Name)
	}
	after := quickest(c.more(10), 5)
	passed := time.Duration(after.RealtimeNs - before.RealtimeNs)
	least, most := after.asked.Sub(before.answered), after.answered.Sub(before.asked)
	s.Logf("the guest's clock has gone on by %v, the client's by %v to %v", passed, least, most)
	if passed < least-wallClocks || passed > most+wallClocks || after.MonotonicBackNs > 0 || after.RealtimeBackNs > 0 {
		s.Errorf("the guest's clock is wrong: %+v", after.reading)
	}
	l.unharmed()
}

// quickest returns the one of the last n samples whose time is known most precisely.
func quickest(samples []sample, n int) sample {
	best := samples[len(samples)-1]
	for _, x := range samples[len(samples)-n:] {
		if x.answered.Sub(x.asked) < best.answered.Sub(best.asked) {
			best = x
		}
	}
	return best
}
