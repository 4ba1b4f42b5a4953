package drills

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/cluster/host/keeper"
	"github.com/pollux-ha/pollux/cluster/judge/diagnosis"
	"github.com/pollux-ha/pollux/cluster/judge/drill"
	"github.com/pollux-ha/pollux/cluster/link"
	"github.com/pollux-ha/pollux/cluster/operators"
	"github.com/pollux-ha/pollux/cluster/operators/records"
	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/internal/base/refusal"
	"github.com/pollux-ha/pollux/internal/base/tasks"
)

func TestOutcome(t *testing.T) {
	unanswered, runs := errors.New("the probe has not succeeded"), link.ForkState{Runs: true}
	for _, c := range []struct {
		unanswered, cause error
		fork              link.ForkState
		want              string
	}{
		{nil, nil, runs, "passed: <nil>"},
		{nil, errForkOver, link.ForkState{Runs: true, Over: "dropped after the last answer"}, "passed: <nil>"},
		{unanswered, errTime, runs, "failed: within 1m0s the probe has not succeeded"},
		{unanswered, errForkOver, link.ForkState{Runs: true, Over: "crashed", Broken: true}, "failed: crashed"},
		{unanswered, errForkOver, link.ForkState{Runs: true, Over: "no room"}, "broken-off: no room"},
		{unanswered, errMemory, runs, "broken-off: the host is low on memory"},
		{unanswered, errTime, link.ForkState{Copied: 40}, "broken-off: 1m0s were not enough to copy"},
	} {
		state, why := outcome(c.unanswered, c.cause, c.fork, time.Minute)
		if got := fmt.Sprintf("%s: %v", state, why); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s; want %s", got, c.want)
		}
	}
}

func TestAComparisonAlwaysGetsAnOutcome(t *testing.T) {
	sofar := link.Comparison{Seconds: 2, Answers: 3, Bytes: 40, Connections: 1}
	const same = "the responses of guest and fork matched for 2.000 s (responses: 3, bytes: 40, new connections: 1)"
	for _, c := range []struct {
		fork  link.ForkState
		cause error
		want  string
	}{
		{link.ForkState{Comparison: sofar.Ended(link.Same, ""), Over: "over"}, errForkOver, same},
		{link.ForkState{Comparison: sofar.Ended(link.Different, "port 1: it")}, errTakesOver, same + ", then they differed at port 1: it"},
		{link.ForkState{Comparison: sofar, Over: "crashed", Broken: true}, errForkOver, same + ", then the comparison ended without a difference: crashed"},
		{link.ForkState{Comparison: sofar}, errTime, same + ", then the comparison ended without a difference: the drill timed out"},
		{link.ForkState{}, errNoReplica, "no responses were compared: the replica has exited"},
	} {
		if got := compared(c.fork, c.cause); got.Words() != c.want || got.Outcome == "" {
			t.Errorf("%s: %s; want %s", got.Outcome, got.Words(), c.want)
		}
	}
}

func TestMustEnd(t *testing.T) {
	a, b := pact.Party{Host: "a", Incarnation: 1}, pact.Party{Host: "b", Incarnation: 2}
	for _, c := range []struct {
		primary, replica pact.Party
		memory           diagnosis.Memory
		want             error
	}{
		{a, b, diagnosis.Memory{Total: 1000, Available: 61}, nil},
		{a, b, diagnosis.Memory{}, nil},
		{a, b, diagnosis.Memory{Total: 1000, Available: 59}, errMemory},
		{b, a, diagnosis.Memory{}, errTakesOver},
		{a, pact.Party{Host: "b", Incarnation: 3}, diagnosis.Memory{}, errNoReplica},
	} {
		if got := mustEnd(b, pact.Assignment{Primary: c.primary, Replica: c.replica}, c.memory); !errors.Is(got, c.want) {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

// replicaHost is the host b, which has the replica of the guest g by the log, and no processes.
func replicaHost(t *testing.T, memory uint64) (*Drills, pact.Assignment) {
	ctx, cancel := context.WithCancel(t.Context())
	p := Parts{Config: &config.Config{Name: "b"}, Log: zap.NewNop(), Tasks: tasks.New(ctx), Node: consensustest.Alone(t, "a"), Records: records.New(zap.NewNop())}
	p.Operators = operators.NewLog("a", nil, records.New(zap.NewNop()), zap.NewNop())
	p.Keepers = keeper.New(keeper.Parts{Config: p.Config, Log: p.Log, Tasks: p.Tasks})
	p.SavesMemory = func(string) bool { return false }
	t.Cleanup(func() { cancel(); p.Tasks.Wait() })
	p.Config.Timeouts.Propose = config.Duration(time.Minute)
	a, b := pact.Party{Host: "a", Incarnation: 1}, pact.Party{Host: "b", Incarnation: 2}
	spec := pact.Spec{Hosts: []string{"a", "b"}, Kernel: "builtin:ledger", MemoryBytes: memory, CPUs: 1, Nets: []pact.NetSpec{{MAC: "52:54:00:00:00:01", Bridge: "lan"}}}
	consensustest.Guest(t, p.Node, "g", spec, pact.Command{Kind: pact.Start, By: a}, pact.Command{Kind: pact.Protect, By: a, Other: b, Epoch: 1})
	g, _ := p.Node.Guest("g")
	return New(p), g
}

func TestADrillOfAMirrorComparesNothing(t *testing.T) {
	g := pact.Assignment{Mode: pact.Protected, Mirrored: true, Spec: pact.Spec{Nets: []pact.NetSpec{{}}}}
	q := drill.Request{Address: "10.0.0.5/24", Probes: []string{"tcp:1"}, CompareSeconds: 1}
	if _, err := Check(g, q); !errors.Is(err, refusal.ErrRefused) || !strings.Contains(err.Error(), "omit --compare") {
		t.Errorf("on request: %v", err)
	}
	scheduled := drill.Result{Request: q, State: drill.Passed, Booted: true}
	if got := scheduled.Words(); !strings.Contains(got, "booted from the mirrored disks, so responses were not compared") {
		t.Error(got)
	}
}

func TestAHostWithoutTheMemoryRefuses(t *testing.T) {
	d, g := replicaHost(t, 64<<20)
	err := d.Begin(t.Context(), "g", "id", drill.Request{Address: "10.0.0.5/24", Probes: []string{"tcp:1"}, RoomBytes: 1 << 40})
	if !errors.Is(err, refusal.ErrRefused) || !strings.Contains(err.Error(), "can spare") || d.underWay() != nil || Status(d.p.Node, &g) != nil {
		t.Errorf("a drill of 2 TiB: %v", err)
	}
}

// A drill of a plan is begun once, and one that the host can't run is not passed over in silence.
func TestAPlanIsFollowed(t *testing.T) {
	d, g := replicaHost(t, 64<<20)
	plan := drill.Plan{Created: g.Created, Schedule: "every 366d", Since: time.Now().AddDate(-3, 0, 0), Request: drill.Request{Address: "10.0.0.5/24", Probes: []string{"command:sql"}}}
	if err := d.p.Node.Post(t.Context(), d.p.Node.Document(drill.PlanKind, "g"), plan, ""); err != nil {
		t.Fatal(err)
	}
	look := func() *drill.Status {
		if err := d.look(t.Context(), g); err != nil {
			t.Fatal(err)
		}
		if r := d.underWay(); r != nil {
			<-r.over
		}
		return Status(d.p.Node, &g)
	}
	d.p.Config.Name = "a"
	if s := look(); s.Last != nil {
		t.Fatalf("the primary's host drills: %+v", s.Last)
	}
	d.p.Config.Name = "b"
	saving := true
	d.p.SavesMemory = func(string) bool { return saving }
	if s := look(); s.Last != nil {
		t.Fatalf("a drill began during a snapshot with memory: %+v", s.Last)
	}
	saving = false
	s := look()
	if s.Last == nil || s.Last.State != drill.BrokenOff || !strings.Contains(s.Last.Reason, `no command "sql"`) || s.Overdue.IsZero() {
		t.Fatalf("%+v, overdue since %v", s.Last, s.Overdue)
	}
	if all := d.p.Operators.Tasks(); len(all) != 1 || all[0].Outcome != operators.Failed || s.Last.Attempt != 1 {
		t.Errorf("attempt %d has the tasks %+v", s.Last.Attempt, all)
	}
	if again := look(); again.Last.ID != s.Last.ID {
		t.Error("the drill is begun again before its next time")
	}
}
